/**
 * Batches a connection's outgoing frames into socket writes. Streams send round-robin, one frame each, as the socket and flow
 * control allow.
 *
 * The buffer is bounded. Streams pause at `congestedBytes`. If control frames (PING and SETTINGS acknowledgments, and resets) fill
 * it to `outputBytesMax`, the connection is closed, because the peer is sending without reading.
 */

import type { Socket } from 'node:net';
import { RenewedSet } from '../core/renewed-map.ts';
import type { FloodGuard } from './flood-guard.ts';
import { flags, frameBytesMax, frameHeadBytes, frameTypes, initialWindow } from './frame.ts';
import { type HeaderBlock, HpackEncoder } from './hpack-encoder.ts';

const congestedBytes = 256 * 1024;
const outputBytesMax = 512 * 1024;
const firstBufferBytes = 4096;
/** Larger buffers are not reused. */
const keptBufferBytes = 64 * 1024;
/** The maximum size of a sent frame, even if the peer allows more. */
const sentFrameBytesMax = 64 * 1024;

export type Sent = 'more' | 'nothing' | 'blocked';

export interface SendingStream {
  readonly sendWindow: number;
  /** Sends one frame. */
  step(): Sent;
}

export interface OutputDependencies {
  readonly socket: Pick<Socket, 'write' | 'writableLength' | 'destroyed' | 'destroy'>;
  readonly flushLater: FlushLater;
  /** Notified of each DATA frame, because clients respond to DATA with control frames. */
  readonly guard: Pick<FloodGuard, 'data'>;
}

/** Schedules `flush`. Frames queued in the meantime go to the socket in one write. */
export type FlushLater = (flush: () => void) => void;

export class Output {
  /** The connection-level flow control window. */
  sendWindow: number = initialWindow;
  readonly #socket: OutputDependencies['socket'];
  readonly #later: FlushLater;
  readonly #guard: OutputDependencies['guard'];
  readonly #encoder = new HpackEncoder();
  #frameBytesMax = frameBytesMax;
  /** The streams that are ready to send. A stream blocked on its own window is removed until the window grows. */
  readonly #sending = new RenewedSet<SendingStream>();
  #buffer = noBytes;
  #length = 0;
  #isFlushing = false;
  readonly #flushNow = (): void => {
    this.#isFlushing = false;
    this.flush();
  };
  /** Callbacks to run after the buffer is written to the socket. */
  #waiting: (() => void)[] = [];

  constructor({ socket, flushLater, guard }: OutputDependencies) {
    this.#socket = socket;
    this.#later = flushLater;
    this.#guard = guard;
  }

  get frameBytesMax(): number {
    return this.#frameBytesMax;
  }

  /** Applies the peer's SETTINGS_MAX_FRAME_SIZE. */
  set frameBytesMax(bytes: number) {
    this.#frameBytesMax = Math.min(bytes, sentFrameBytesMax);
  }

  /** Applies the peer's SETTINGS_HEADER_TABLE_SIZE. */
  limitHeaderTable(bytes: number): void {
    this.#encoder.limitTable(bytes);
  }

  // ---- scheduling ----

  /** True if a new frame would have to wait for other streams or for the socket. */
  get isBusy(): boolean {
    return this.#sending.size > 0 || this.isCongested;
  }

  /** True if so much output is buffered that streams must pause. */
  get isCongested(): boolean {
    return this.#length + this.#socket.writableLength >= congestedBytes;
  }

  /** Schedules a stream that has new data or a larger window, and sends as much as possible immediately. */
  send(stream: SendingStream): void {
    if (this.#sending.size === 0) {
      // A stream that has the connection to itself usually finishes at once, and needn't be scheduled.
      while (!this.isCongested) {
        const sent = stream.step();
        if (sent === 'nothing' || (sent === 'blocked' && stream.sendWindow <= 0)) return;
        if (sent === 'blocked') break;
      }
      this.#sending.add(stream);
      return;
    }
    this.#sending.add(stream);
    if (this.#sending.size === 1) this.resume();
    // The other streams are waiting for the connection window. Headers aren't flow-controlled, so this stream may still be able to
    // send.
    else if (!this.isCongested) this.#step(stream);
  }

  forget(stream: SendingStream): void {
    this.#sending.delete(stream);
  }

  /** Lets streams send until all of them are finished or blocked. */
  resume(): void {
    for (let moved = true; moved; ) {
      moved = false;
      for (const stream of this.#sending) {
        if (this.isCongested) return;
        if (this.#step(stream)) moved = true;
      }
    }
  }

  #step(stream: SendingStream): boolean {
    const sent = stream.step();
    if (sent === 'more') return true;
    if (sent === 'nothing' || stream.sendWindow <= 0) this.#sending.delete(stream);
    return false;
  }

  /** Calls back when the frames queued so far are written to the socket, or the socket is destroyed. */
  onceFlushed(listener: () => void): void {
    this.#waiting.push(listener);
    this.#flushLater();
  }

  // ---- frames ----

  /** Sends HEADERS, followed by CONTINUATION frames if the block exceeds the maximum frame size. */
  headers(streamId: number, fields: HeaderBlock, endStream: boolean): void {
    const block = this.#encoder.encode(fields);
    const bytesMax = this.#frameBytesMax;
    const first = Math.min(block.length, bytesMax);
    const whole = first === block.length;
    this.#frame(
      frameTypes.headers,
      (endStream ? flags.endStream : 0) | (whole ? flags.endHeaders : 0),
      streamId,
      first,
    );
    this.#bytes(block, 0, first);
    for (let at = first; at < block.length; at += bytesMax) {
      const end = Math.min(block.length, at + bytesMax);
      this.#frame(frameTypes.continuation, end === block.length ? flags.endHeaders : 0, streamId, end - at);
      this.#bytes(block, at, end);
    }
  }

  data(streamId: number, bytes: Uint8Array, start: number, end: number, endStream: boolean): void {
    this.#guard.data();
    this.#frame(frameTypes.data, endStream ? flags.endStream : 0, streamId, end - start);
    this.#bytes(bytes, start, end);
  }

  /** Sends a whole gRPC message in one DATA frame, prefixed with the compression flag and the length. */
  message(streamId: number, message: Uint8Array): void {
    const { length } = message;
    this.#guard.data();
    this.#frame(frameTypes.data, 0, streamId, length + 5);
    this.#reserve(length + 5);
    this.#buffer[this.#length++] = 0;
    this.#uint32(length);
    this.#buffer.set(message, this.#length);
    this.#length += length;
  }

  settings(pairs: readonly (readonly [id: number, value: number])[]): void {
    this.#frame(frameTypes.settings, 0, 0, pairs.length * 6);
    for (const [id, value] of pairs) {
      this.#reserve(6);
      this.#buffer[this.#length++] = id >> 8;
      this.#buffer[this.#length++] = id;
      this.#uint32(value);
    }
  }

  settingsAck(): void {
    this.#frame(frameTypes.settings, flags.ack, 0, 0);
  }

  ping(data: Uint8Array, ack: boolean): void {
    this.#frame(frameTypes.ping, ack ? flags.ack : 0, 0, 8);
    this.#bytes(data, 0, 8);
  }

  reset(streamId: number, code: number): void {
    this.#frame(frameTypes.reset, 0, streamId, 4);
    this.#uint32(code);
  }

  windowUpdate(streamId: number, increment: number): void {
    this.#frame(frameTypes.windowUpdate, 0, streamId, 4);
    this.#uint32(increment);
  }

  goaway(lastStreamId: number, code: number, reason: string): void {
    const text = Buffer.from(reason, 'latin1');
    this.#frame(frameTypes.goaway, 0, 0, 8 + text.length);
    this.#uint32(lastStreamId);
    this.#uint32(code);
    this.#bytes(text, 0, text.length);
  }

  flush(): void {
    if (this.#socket.destroyed) {
      this.drop();
      return;
    }
    const length = this.#length;
    // The write's callback must not see the listeners that are added later, because they belong to the next write.
    const waiting = this.#waiting.length === 0 ? noListeners : this.#waiting.splice(0);
    if (length === 0) {
      for (const listener of waiting) listener();
      return;
    }
    const buffer = this.#buffer;
    this.#length = 0;
    this.#buffer = noBytes;
    const isKept = buffer.length <= keptBufferBytes;
    this.#socket.write(buffer.subarray(0, length), () => {
      // It's now safe to reuse the buffer. A TLS socket may keep reading from it until this callback runs.
      if (isKept && this.#buffer === noBytes) this.#buffer = buffer;
      for (const listener of waiting) listener();
      this.resume();
    });
    // The kernel has accepted all the bytes, so the buffer can be reused.
    if (isKept && this.#socket.writableLength === 0) this.#buffer = buffer;
  }

  /** Discards unsent frames after the connection closes. */
  drop(): void {
    this.#length = 0;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const listener of waiting) listener();
  }

  // ---- bytes ----

  #frame(type: number, frameFlags: number, streamId: number, length: number): void {
    this.#reserve(frameHeadBytes + length);
    const buffer = this.#buffer;
    let at = this.#length;
    buffer[at++] = length >> 16;
    buffer[at++] = length >> 8;
    buffer[at++] = length;
    buffer[at++] = type;
    buffer[at++] = frameFlags;
    this.#length = at;
    this.#uint32(streamId);
    this.#flushLater();
  }

  #uint32(value: number): void {
    const buffer = this.#buffer;
    let at = this.#length;
    buffer[at++] = value >> 24;
    buffer[at++] = value >> 16;
    buffer[at++] = value >> 8;
    buffer[at++] = value;
    this.#length = at;
  }

  #bytes(bytes: Uint8Array, start: number, end: number): void {
    this.#buffer.set(start === 0 && end === bytes.length ? bytes : bytes.subarray(start, end), this.#length);
    this.#length += end - start;
  }

  #reserve(bytes: number): void {
    const needed = this.#length + bytes;
    if (needed <= this.#buffer.length) return;
    if (needed + this.#socket.writableLength > outputBytesMax) {
      this.#length = 0; // The buffered output will never be read.
      this.#socket.destroy();
    }
    let size = Math.max(firstBufferBytes, this.#buffer.length);
    while (size < this.#length + bytes) size *= 2;
    const larger = Buffer.allocUnsafeSlow(size);
    larger.set(this.#buffer.subarray(0, this.#length));
    this.#buffer = larger;
  }

  #flushLater(): void {
    if (this.#isFlushing) return;
    this.#isFlushing = true;
    this.#later(this.#flushNow);
  }
}

const noBytes: Buffer = Buffer.alloc(0);
const noListeners: readonly (() => void)[] = [];
