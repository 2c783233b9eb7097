/**
 * One end of a gRPC stream between nodes, which carries frames with checksums. The two ends differ only in how they end
 * (`StreamEnd`).
 */

import { assert } from '../core/assert.ts';
import { crc32 } from '../env/crc32.ts';
import type { Env, Timer } from '../env/env.ts';
import { type FrameStream, NetworkError } from '../env/network.ts';
import { frameMessage, type MessageFault, MessageReader } from '../grpc/framing.ts';
import { errorCodes } from '../http2/frame.ts';
import type { HeaderBlock } from '../http2/hpack-encoder.ts';
import type { Http2Stream, StreamReceiver } from '../http2/stream.ts';

export interface FrameStreamOptions {
  readonly frameBytesMax: number;
  readonly sendBytesMax: number;
  readonly closeGraceMs: number;
}

/** The length of the checksum after each frame, little-endian. */
const checksumBytes = 4;

/**
 * The frame as a gRPC message, followed by its CRC-32. TCP's 16-bit checksum lets one of some ten thousand damaged segments pass
 * (Stone and Partridge, SIGCOMM 2000), and a proxy or switch that damages data in its memory computes a new one. Records have
 * checksums of their own, but the contexts, dots and errors around them do not.
 */
function sealed(frame: Uint8Array): Buffer {
  const bytes = frameMessage(frame, checksumBytes);
  bytes.writeUInt32LE(crc32(frame), bytes.length - checksumBytes);
  return bytes;
}

/** The frame without its checksum. `undefined`: it is not what was sent. */
function opened(bytes: Buffer): Uint8Array | undefined {
  const length = bytes.byteLength - checksumBytes;
  if (length < 0) return undefined;
  // A plain Uint8Array, so that no code behind the network can depend on Buffer's methods.
  const frame = new Uint8Array(bytes.buffer, bytes.byteOffset, length);
  return crc32(frame) === bytes.readUInt32LE(length) ? frame : undefined;
}

/** What differs between the two ends of a stream. */
export interface StreamEnd {
  /** The address of the other end, for messages. */
  readonly peer: string;
  /** The last thing that this end sends: the status on the accepting side, nothing on the dialling side. */
  readonly goodbye: HeaderBlock | 'none';
  /** Why the stream ended, if this end did not give it up. `undefined`: the other end closed it. */
  reason(): NetworkError | undefined;
  /** See `FrameStream.impostor`. */
  impostor?(id: string): string | undefined;
  /** Called once, when nothing is sent or received any more. */
  finished(): void;
}

export class GrpcFrameStream implements FrameStream, StreamReceiver {
  readonly #stream: Http2Stream;
  readonly #end: StreamEnd;
  readonly #env: Env;
  readonly #options: FrameStreamOptions;
  readonly #reader: MessageReader;
  readonly #drainListeners: (() => void)[] = [];
  readonly #closeListeners: ((error: NetworkError | undefined) => void)[] = [];
  #frameListener: ((frame: Uint8Array) => void) | undefined;
  /** What arrived before there was a listener. The window of the stream limits it. */
  #unread: Buffer[] | undefined = [];
  /** Called after the unread frames, if the stream has ended meanwhile. */
  #onceRead: (() => void) | undefined;
  /** The bytes of frames that wait for the other end, or for the socket. */
  #pendingBytes = 0;
  #held = false;
  #closing = false;
  #breaking: NetworkError | undefined;
  #finished = false;
  #grace: Timer | undefined;

  constructor(stream: Http2Stream, end: StreamEnd, env: Env, options: FrameStreamOptions) {
    this.#stream = stream;
    this.#end = end;
    this.#env = env;
    this.#options = options;
    this.#reader = new MessageReader(options.frameBytesMax + checksumBytes, (message) =>
      this.#receive(message),
    );
    stream.receiver = this;
  }

  // ---- what the node does ----

  send(frame: Uint8Array): boolean {
    if (this.#closing || this.#finished) return false;
    const bytes = frame.byteLength;
    if (bytes > this.#options.frameBytesMax) {
      this.#breakOff(
        new NetworkError(
          'frame-too-large',
          `a frame of ${bytes} bytes was to be sent to ${this.#end.peer}; the limit is ${this.#options.frameBytesMax}`,
        ),
      );
      return false;
    }
    this.#pendingBytes += bytes;
    this.#stream.write(sealed(frame), () => this.#taken(bytes));
    if (this.#pendingBytes > this.#options.sendBytesMax) this.#held = true;
    return !this.#held;
  }

  onFrame(listener: (frame: Uint8Array) => void): void {
    assert(this.#frameListener === undefined, 'a frame stream has one frame listener');
    this.#frameListener = listener;
    // Frames are delivered by the event loop, never inside this call.
    this.#env.timers.endOfTick(() => this.#readOn());
  }

  onDrain(listener: () => void): void {
    this.#drainListeners.push(listener);
  }

  onClose(listener: (error: NetworkError | undefined) => void): void {
    this.#closeListeners.push(listener);
  }

  impostor(id: string): string | undefined {
    return this.#end.impostor?.(id);
  }

  close(): void {
    if (this.#closing || this.#finished) return;
    this.#endAfterQueued();
    // Unread frames would hide the end of the stream.
    this.#readOn();
    this.#grace = this.#env.timers.after(this.#options.closeGraceMs, () => {
      this.#stream.close(errorCodes.cancel);
      this.#finish(undefined);
    });
  }

  /** Resolves when the stream has closed. */
  closed(): Promise<void> {
    return new Promise((resolve) => {
      if (this.#finished) resolve();
      else this.onClose(() => resolve());
    });
  }

  // ---- what the other end does ----

  body(bytes: Buffer): void {
    if (this.#unread === undefined) this.#read(bytes);
    else this.#unread.push(bytes);
  }

  halfClosed(): void {
    // The dialling side has finished. What is still queued here is sent before the status.
    if (this.#end.goodbye !== 'none') this.#afterUnread(() => this.#endAfterQueued());
  }

  over(): void {
    // `#breakOff` says why.
    if (this.#breaking !== undefined) return;
    const reason = this.#end.reason();
    if (reason === undefined) this.#afterUnread(() => this.#finish(undefined));
    else this.#finish(reason);
  }

  #afterUnread(task: () => void): void {
    if (this.#unread === undefined || this.#unread.length === 0) task();
    else this.#onceRead = task;
  }

  #readOn(): void {
    const unread = this.#unread;
    if (unread === undefined) return;
    this.#unread = undefined;
    for (const bytes of unread) this.#read(bytes);
    this.#onceRead?.();
  }

  #read(bytes: Buffer): void {
    this.#stream.credit(bytes.length);
    if (this.#isDeaf) return;
    const fault = this.#reader.read(bytes);
    if (fault !== undefined) this.#breakOff(this.#faultError(fault));
  }

  #receive(message: Buffer): void {
    // The listener of an earlier frame in the same bytes may have ended the stream.
    if (this.#isDeaf) return;
    const frame = opened(message);
    if (frame !== undefined) {
      this.#frameListener?.(frame);
      return;
    }
    const text = `a frame from ${this.#end.peer} was damaged on its way: its checksum does not match`;
    this.#breakOff(new NetworkError('frame-damaged', text));
  }

  get #isDeaf(): boolean {
    return this.#finished || this.#closing || this.#breaking !== undefined;
  }

  // ---- ending ----

  /** Sends what is queued and then the end. */
  #endAfterQueued(): void {
    this.#closing = true;
    this.#stream.finish(this.#end.goodbye);
  }

  /** The stream cannot go on. */
  #breakOff(error: NetworkError): void {
    this.#breaking ??= error;
    this.#stream.close(errorCodes.cancel);
    // Not inside `send`, because its caller is in the middle of its own bookkeeping.
    this.#env.timers.endOfTick(() => this.#finish(error));
  }

  /** The stream is over. Only the first end counts. An end that this side asked for is not an error. */
  #finish(error: NetworkError | undefined): void {
    if (this.#finished) return;
    this.#finished = true;
    this.#grace?.cancel();
    this.#end.finished();
    const reason = this.#breaking ?? (this.#closing ? undefined : error);
    for (const listener of this.#closeListeners) listener(reason);
  }

  #taken(bytes: number): void {
    this.#pendingBytes -= bytes;
    // Resumes at half, so that a full queue is refilled in large steps and not frame by frame.
    if (!this.#held || this.#pendingBytes > this.#options.sendBytesMax / 2) return;
    this.#held = false;
    // Not inside `send`, which may be what frees the room.
    this.#env.timers.endOfTick(() => {
      if (this.#closing || this.#finished || this.#held) return;
      for (const listener of this.#drainListeners) listener();
    });
  }

  #faultError(fault: MessageFault): NetworkError {
    const { peer } = this.#end;
    switch (fault.kind) {
      case 'too-large': {
        const limit = this.#options.frameBytesMax;
        return new NetworkError(
          'frame-too-large',
          `a frame of ${fault.bytes} bytes came from ${peer}; the limit is ${limit}`,
        );
      }
      case 'compressed':
        return new NetworkError('frame-damaged', `a frame from ${peer} is marked as compressed`);
    }
  }
}
