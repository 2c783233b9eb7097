/**
 * Parses the headers and the request of a unary gRPC call without grpc-js. See
 * https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md.
 */

import { status } from '@grpc/grpc-js';
import { prefixBytes } from '../http2/grpc-framing.ts';
import { evictionProblem, type RequestMemory } from './request-memory.ts';
import { needsReservation, Upload, type UploadingCall } from './upload.ts';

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
export const secondMessage = 'Received a second request message for a unary method';

export function tooLargeMessage(bytes: number, bytesMax: number): string {
  return `Received message larger than max (${bytes} vs. ${bytesMax})`;
}

export interface PlainCallLimits {
  readonly memory: RequestMemory;
  readonly messageBytesMax: number;
}

/** The memory of a plain call, without its headers. */
const callBytes = 2 * 1024;
const noBytes: Buffer = Buffer.alloc(0);

/** Collects the request message of a unary call that bypasses grpc-js, and tracks when the call ends. Errors match grpc-js. */
export abstract class PlainCall implements UploadingCall {
  request: Buffer = noBytes;
  abstract readonly connection: object;
  readonly #limits: PlainCallLimits;
  /** The first `#receivedBytes` bytes hold the request so far. A request that arrives in one chunk, as most do, isn't copied. */
  #received: Buffer = noBytes;
  #receivedBytes = 0;
  #uncredited = 0;
  #isExempt = false;
  /** Counts the unfinished request, unless it is exempt. */
  #upload: Upload | undefined;
  #onOver: (() => void) | undefined;
  protected isOver = false;

  constructor(limits: PlainCallLimits) {
    this.#limits = limits;
  }

  /** Must be called once, before the first chunk. */
  open(): void {
    this.#isExempt = this.#limits.memory.exempt();
    if (!this.#isExempt) this.#counted().holds(0);
  }

  granted(): void {
    this.#upload?.holds(0);
    this.#credit();
  }

  evict(): void {
    this.#discard(status.RESOURCE_EXHAUSTED, evictionProblem, true);
  }

  onceOver(listener: () => void): void {
    if (this.isOver) listener();
    else this.#onOver = listener;
  }

  over(): void {
    this.isOver = true;
    this.#release();
    const listener = this.#onOver;
    this.#onOver = undefined;
    listener?.();
  }

  /** Fails the call without passing its request to a handler. */
  protected abstract reject(code: status, details: string, isOverloaded: boolean): void;

  /** Lets the client send `bytes` more. */
  protected abstract credit(bytes: number): void;

  abstract headerBytes(): number;

  /** Appends a chunk of the request. */
  protected receive(bytes: Buffer): void {
    if (this.#receivedBytes === 0 && this.#isExempt) this.#received = bytes;
    else this.#append(bytes);
    this.#receivedBytes += bytes.length;
    this.#uncredited += bytes.length;
    const { messageBytesMax } = this.#limits;
    const announced = this.#receivedBytes < prefixBytes ? 0 : this.#received.readUInt32BE(1);
    const whole = prefixBytes + announced;
    if (announced > messageBytesMax)
      this.#discard(status.RESOURCE_EXHAUSTED, tooLargeMessage(announced, messageBytesMax));
    else if (this.#receivedBytes > whole) this.#discard(status.UNIMPLEMENTED, secondMessage);
    else {
      const mayContinue = !needsReservation(this.#receivedBytes, whole) || this.#counted().reserve(whole);
      this.#upload?.holds(this.#received.length);
      if (mayContinue && this.#receivedBytes < whole) this.#credit();
    }
  }

  /** Sets `request` after the last bytes have arrived. If they aren't a valid message, rejects the call and returns false. */
  protected finishRequest(): boolean {
    const all = this.#received.subarray(0, this.#receivedBytes);
    this.#release();
    if (all.length < prefixBytes || all.length < prefixBytes + all.readUInt32BE(1))
      return this.#discard(status.UNIMPLEMENTED, 'Received no request message for a unary method');
    if (all[0] !== 0) return this.#discard(status.INTERNAL, missingEncoding);
    this.request = all.subarray(prefixBytes);
    return true;
  }

  /**
   * Appends to a buffer that doubles in size, so each byte is copied only a few times even if every frame holds a single byte. A message
   * with a reservation gets its full size at once.
   */
  #append(bytes: Buffer): void {
    const upload = this.#counted();
    upload.received(bytes.length);
    const needed = this.#receivedBytes + bytes.length;
    if (this.#received.length < needed) {
      const whole = this.#receivedBytes < prefixBytes ? needed : prefixBytes + this.#received.readUInt32BE(1);
      const capacity = upload.isGranted ? whole : Math.min(whole, 2 * this.#received.length);
      const larger = Buffer.allocUnsafe(Math.max(needed, capacity));
      this.#received.copy(larger, 0, 0, this.#receivedBytes);
      this.#received = larger;
    }
    bytes.copy(this.#received, this.#receivedBytes);
  }

  #counted(): Upload {
    this.#endExemption();
    this.#upload ??= new Upload(this.#limits.memory, this, callBytes + this.headerBytes());
    return this.#upload;
  }

  #endExemption(): void {
    if (this.#isExempt) this.#limits.memory.endExemption();
    this.#isExempt = false;
  }

  #credit(): void {
    this.credit(this.#uncredited);
    this.#uncredited = 0;
  }

  #release(): void {
    this.#received = noBytes;
    this.#receivedBytes = 0;
    this.#endExemption();
    this.#upload?.release();
    this.#upload = undefined;
  }

  #discard(code: status, details: string, isOverloaded = false): false {
    this.#release();
    this.reject(code, details, isOverloaded);
    return false;
  }
}
