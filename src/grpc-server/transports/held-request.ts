import { initialWindow } from '../../http2/frame.ts';
import { prefixBytes } from '../../http2/grpc-framing.ts';
import type { Http2Stream, StreamReceiver } from '../../http2/stream.ts';

/** Buffers the request of a caller that isn't authenticated yet. It returns no flow control credit, and holds one initial window. */
export class HeldRequest implements StreamReceiver {
  #buffer: Buffer | undefined;
  #length = 0;
  #hasEnded = false;
  #onComplete: ((message: Buffer | undefined) => void) | undefined;

  body(bytes: Buffer): void {
    if (this.#hasEnded) return;
    this.#buffer ??= Buffer.allocUnsafe(initialWindow);
    this.#length += bytes.copy(this.#buffer, this.#length);
    this.#notify();
  }

  halfClosed(): void {
    this.#hasEnded = true;
    this.#notify();
  }

  over(): void {
    this.#buffer = undefined;
    this.halfClosed();
  }

  /** Calls `listener` with the first message, or with undefined if that message is truncated or doesn't fit. */
  onceComplete(listener: (message: Buffer | undefined) => void): void {
    this.#onComplete = listener;
    this.#notify();
  }

  /** Passes the request so far to the stream's new receiver. */
  deliver(stream: Http2Stream): void {
    if (this.#buffer !== undefined) stream.receiver.body(Buffer.from(this.#buffer.subarray(0, this.#length)));
    this.#buffer = undefined;
    if (stream.isHalfClosed && !stream.closed) stream.receiver.halfClosed();
  }

  #notify(): void {
    const buffer = this.#length < prefixBytes ? undefined : this.#buffer;
    const end = prefixBytes + (buffer?.readUInt32BE(1) ?? 0);
    const isComplete = end <= this.#length;
    if (!isComplete && end <= initialWindow && !this.#hasEnded) return;
    const listener = this.#onComplete;
    this.#onComplete = undefined;
    listener?.(isComplete ? buffer?.subarray(prefixBytes, end) : undefined);
  }
}
