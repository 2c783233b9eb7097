/** One end of a gRPC stream of checksummed frames. The two ends differ only in how they close (`StreamEnd`). */

import { assert } from '../core/assert.ts';
import { crc32 } from '../env/crc32.ts';
import type { Env, Timer } from '../env/env.ts';
import { type FrameStream, type LookupProblem, NetworkError, type StreamAddresses } from '../env/network.ts';
import { errorCodes } from '../http2/frame.ts';
import { frameMessage, type MessageFault, MessageReader } from '../http2/grpc-framing.ts';
import type { HeaderBlock } from '../http2/hpack-encoder.ts';
import type { Http2Stream, StreamReceiver } from '../http2/stream.ts';

export interface FrameStreamOptions {
  /** May increase while the stream is open. */
  readonly frameBytesMax: number;
  readonly windowBytes: number;
  readonly sendBytesMax: number;
  readonly closeGraceMs: number;
}

/** The size of the little-endian checksum after each frame. */
const checksumBytes = 4;

/**
 * Wraps a frame and its CRC-32 in a gRPC message. TCP's 16-bit checksum misses roughly one in ten thousand corrupt segments (Stone
 * and Partridge, SIGCOMM 2000), and a proxy or switch that corrupts data in memory also recomputes the TCP checksum. Records have
 * their own checksums, but the contexts, dots and errors around them don't.
 */
function sealed(frame: Uint8Array): Buffer {
  const bytes = frameMessage(frame, checksumBytes);
  bytes.writeUInt32LE(crc32(frame), bytes.length - checksumBytes);
  return bytes;
}

/** Returns the frame without its checksum, or `undefined` if it's corrupt. */
function opened(bytes: Buffer): Uint8Array | undefined {
  const length = bytes.byteLength - checksumBytes;
  if (length < 0) return undefined;
  // Use a plain Uint8Array, so that callers can't depend on Buffer's methods.
  const frame = new Uint8Array(bytes.buffer, bytes.byteOffset, length);
  return crc32(frame) === bytes.readUInt32LE(length) ? frame : undefined;
}

/** The behavior that differs between the two ends of a stream. */
export interface StreamEnd {
  /** The remote address, for use in error messages. */
  readonly peer: string;
  /** The trailers that end the stream. Only the accepting side sends them. */
  readonly goodbye: HeaderBlock | 'none';
  /**
   * Returns the error that ended the stream, or `undefined` if the remote end closed it cleanly. Not called after a local abort.
   */
  reason(): NetworkError | undefined;
  /** See `FrameStream.isConnected`. Absent on the accepting side. */
  isConnected?(): boolean;
  lookupProblem?(): LookupProblem | undefined;
  readonly addresses?: StreamAddresses | undefined;
  /** See `FrameStream.impostor`. */
  impostor?(id: string): string | undefined;
  /** See `FrameStream.trust`. */
  trust?(): void;
  /** Called once, when the stream has stopped sending and receiving. */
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
  #progressListener: (() => void) | undefined;
  /** The bytes that arrived before a listener was registered. Their size is bounded by the stream's flow control window. */
  #unread: Buffer[] | undefined = [];
  /** The deferred end-of-stream handler. Set if the stream ended with unread frames, and called once they have been delivered. */
  #onceRead: (() => void) | undefined;
  /** The total size of the frames that are waiting for flow control or for the socket. */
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

  // ---- Local operations ----

  send(frame: Uint8Array): boolean {
    if (this.#closing || this.#finished) return false;
    const bytes = frame.byteLength;
    if (bytes > this.#options.frameBytesMax) {
      this.#breakOff(
        new NetworkError(
          'frame-too-large',
          `cannot send a frame of ${bytes} bytes to ${this.#end.peer}; the limit is ${this.#options.frameBytesMax}`,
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
    assert(this.#frameListener === undefined, 'a frame stream can have only one frame listener');
    this.#frameListener = listener;
    // Frames are delivered by the event loop, never inside this call.
    this.#env.timers.endOfTick(() => this.#readOn());
  }

  onDrain(listener: () => void): void {
    this.#drainListeners.push(listener);
  }

  onProgress(listener: () => void): void {
    this.#progressListener = listener;
  }

  onClose(listener: (error: NetworkError | undefined) => void): void {
    this.#closeListeners.push(listener);
  }

  isConnected(): boolean {
    return this.#end.isConnected?.() ?? true;
  }

  lookupProblem(): LookupProblem | undefined {
    return this.#end.lookupProblem?.();
  }

  get addresses(): StreamAddresses | undefined {
    return this.#end.addresses;
  }

  impostor(id: string): string | undefined {
    return this.#end.impostor?.(id);
  }

  trust(): void {
    this.#end.trust?.();
  }

  widen(bytes: number): void {
    if (bytes > this.#options.windowBytes) this.#stream.widen(bytes - this.#options.windowBytes);
  }

  close(): void {
    if (this.#closing || this.#finished) return;
    this.#endAfterQueued();
    // Consume any unread frames, because the end of the stream isn't processed until they have been read.
    this.#readOn();
    this.#grace = this.#env.timers.after(this.#options.closeGraceMs, () => {
      this.#stream.close(errorCodes.cancel);
      this.#finish(undefined);
    });
  }

  closed(): Promise<void> {
    return new Promise((resolve) => {
      if (this.#finished) resolve();
      else this.onClose(() => resolve());
    });
  }

  // ---- Events from the other end ----

  body(bytes: Buffer): void {
    if (this.#unread === undefined) this.#read(bytes);
    else this.#unread.push(bytes);
  }

  halfClosed(): void {
    // The dialing side has finished sending. Flush the queued frames before sending the gRPC status.
    if (this.#end.goodbye !== 'none') this.#afterUnread(() => this.#endAfterQueued());
  }

  over(): void {
    // If this side is aborting the stream, `#breakOff` reports the error.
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
    this.#reader.bytesMax = this.#options.frameBytesMax + checksumBytes;
    const fault = this.#reader.read(bytes);
    if (fault !== undefined) this.#breakOff(this.#faultError(fault));
    else if (this.#reader.hasPartialMessage && !this.#isDeaf) this.#progressListener?.();
  }

  #receive(message: Buffer): void {
    // The listener may have closed the stream while handling an earlier frame from the same chunk.
    if (this.#isDeaf) return;
    const frame = opened(message);
    if (frame !== undefined) {
      this.#frameListener?.(frame);
      return;
    }
    const text = `a frame from ${this.#end.peer} was corrupted in transit: its checksum does not match`;
    this.#breakOff(new NetworkError('frame-corrupt', text));
  }

  get #isDeaf(): boolean {
    return this.#finished || this.#closing || this.#breaking !== undefined;
  }

  // ---- Closing ----

  #endAfterQueued(): void {
    this.#closing = true;
    this.#stream.finish(this.#end.goodbye);
  }

  /** Aborts the stream. */
  #breakOff(error: NetworkError): void {
    this.#breaking ??= error;
    this.#stream.close(errorCodes.cancel);
    // Defer the listeners, because the caller of `send` may be in the middle of updating its state.
    this.#env.timers.endOfTick(() => this.#finish(error));
  }

  /** Marks the stream as closed. Only the first call has an effect. A close that this side requested is not an error. */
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
    // Resume at half the limit, so that a full queue refills in large batches instead of frame by frame.
    if (!this.#held || this.#pendingBytes > this.#options.sendBytesMax / 2) return;
    this.#held = false;
    // Defer the listeners, because this may be running inside `send`.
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
          `received a frame of ${fault.bytes} bytes from ${peer}; the limit is ${limit}`,
        );
      }
      case 'compressed':
        return new NetworkError('frame-corrupt', `a frame from ${peer} is marked as compressed`);
    }
  }
}
