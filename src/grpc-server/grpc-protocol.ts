/**
 * Parses the headers and the request of a unary gRPC call without grpc-js. See
 * https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md.
 */

import { status } from '@grpc/grpc-js';
import { prefixBytes } from '../http2/grpc-framing.ts';

const plainTimeout = /^(\d{1,8})([HMSmun])$/;
const unitMs: Readonly<Record<string, number>> = {
  H: 3_600_000,
  M: 60_000,
  S: 1_000,
  m: 1,
  u: 1e-3,
  n: 1e-6,
};

/** Parses a `grpc-timeout` header into milliseconds. Returns undefined if it is malformed. */
export function timeoutMsOf(value: string): number | undefined {
  const match = plainTimeout.exec(value);
  return match === null ? undefined : Number(match[1]) * (unitMs[match[2] as string] as number);
}

export function isPlainType(contentType: string): boolean {
  return contentType === 'application/grpc' || contentType === 'application/grpc+proto';
}

/** Protocol headers, which don't count toward the client's header size limit. */
export const ownHeaders: ReadonlySet<string> = new Set([
  'grpc-timeout',
  'grpc-encoding',
  'grpc-accept-encoding',
  'accept-encoding',
  'te',
  'content-type',
]);

export const missingEncoding = 'Received a compressed message without a grpc-encoding';

const noBytes: Buffer = Buffer.alloc(0);

/** Collects the request message of a unary call that bypasses grpc-js, and tracks when the call ends. Errors match grpc-js. */
export abstract class PlainCall {
  request: Buffer = noBytes;
  readonly #messageBytesMax: number;
  /** The first `#receivedBytes` bytes hold the request so far. A request that arrives in one chunk, as most do, isn't copied. */
  #received: Buffer = noBytes;
  #receivedBytes = 0;
  #onOver: (() => void) | undefined;
  protected isOver = false;

  constructor(messageBytesMax: number) {
    this.#messageBytesMax = messageBytesMax;
  }

  onceOver(listener: () => void): void {
    if (this.isOver) listener();
    else this.#onOver = listener;
  }

  over(): void {
    this.isOver = true;
    this.#received = noBytes;
    const listener = this.#onOver;
    this.#onOver = undefined;
    listener?.();
  }

  /** Fails the call without passing its request to a handler. */
  protected abstract reject(code: status, details: string): void;

  /** Appends a chunk of the request. Returns true if more bytes are expected. */
  protected receive(bytes: Buffer): boolean {
    if (this.#receivedBytes === 0) this.#received = bytes;
    else this.#append(bytes);
    this.#receivedBytes += bytes.length;
    if (this.#receivedBytes < prefixBytes) return true;
    const announced = this.#received.readUInt32BE(1);
    if (announced > this.#messageBytesMax) {
      const details = `Received message larger than max (${announced} vs. ${this.#messageBytesMax})`;
      return this.#discard(status.RESOURCE_EXHAUSTED, details);
    }
    if (this.#receivedBytes > prefixBytes + announced)
      return this.#discard(status.UNIMPLEMENTED, 'Received a second request message for a unary method');
    return this.#receivedBytes < prefixBytes + announced;
  }

  /** Sets `request` after the last bytes have arrived. If they aren't a valid message, rejects the call and returns false. */
  protected finishRequest(): boolean {
    const all = this.#received.subarray(0, this.#receivedBytes);
    this.#received = noBytes;
    if (all.length < prefixBytes || all.length < prefixBytes + all.readUInt32BE(1))
      return this.#discard(status.UNIMPLEMENTED, 'Received no request message for a unary method');
    if (all[0] !== 0) return this.#discard(status.INTERNAL, missingEncoding);
    this.request = all.subarray(prefixBytes);
    return true;
  }

  /** Appends to a buffer that doubles in size, so each byte is copied only a few times even if every frame holds a single byte. */
  #append(bytes: Buffer): void {
    const needed = this.#receivedBytes + bytes.length;
    if (this.#received.length < needed) {
      const whole = this.#receivedBytes < prefixBytes ? needed : prefixBytes + this.#received.readUInt32BE(1);
      const larger = Buffer.allocUnsafe(Math.max(needed, Math.min(whole, 2 * this.#received.length)));
      this.#received.copy(larger, 0, 0, this.#receivedBytes);
      this.#received = larger;
    }
    bytes.copy(this.#received, this.#receivedBytes);
  }

  #discard(code: status, details: string): false {
    this.#received = noBytes;
    this.#receivedBytes = 0;
    this.reject(code, details);
    return false;
  }
}
