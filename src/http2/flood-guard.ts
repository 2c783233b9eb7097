/** Slows down connections that cancel too many calls, and closes those that flood the server with errors or control frames. */

import { TokenBucket } from '../core/rate-limit/token-bucket.ts';
import { ConnectionError, errorCodes } from './frame.ts';

/**
 * The rate and burst limit for cancellations, which protects against Rapid Reset attacks (CVE-2023-44487). A legitimate client can
 * exceed any limit, for example if thousands of its calls reach their deadline together. Excess cancellations therefore only delay
 * the connection's input. A call that is reset in the same tick in which it arrived causes no work.
 */
const cancellationsPerSecond = 5_000;
/** The rate and burst limit for stream errors, which a correct client doesn't cause. */
const streamErrorsPerSecond = 5_000;
/** The rate and burst limit for frames that carry no request data. */
const idleFramesPerSecond = 10_000;
/**
 * Each DATA frame, sent or received, allows this many extra control frames that don't count toward the limit. Busy clients
 * legitimately send many control frames: grpc-go measures the round trip with a PING after DATA, and the gRPC C core sends a
 * WINDOW_UPDATE with every write.
 */
const idleFramesPerData = 4;

export class FloodGuard {
  readonly #cancellations: TokenBucket;
  readonly #streamErrors: TokenBucket;
  readonly #idleFrames: TokenBucket;
  #freeFrames = 0;

  constructor(nowMs: number) {
    this.#cancellations = new TokenBucket({ ratePerSecond: cancellationsPerSecond, burstSeconds: 1 }, nowMs);
    this.#streamErrors = new TokenBucket({ ratePerSecond: streamErrorsPerSecond, burstSeconds: 1 }, nowMs);
    this.#idleFrames = new TokenBucket({ ratePerSecond: idleFramesPerSecond, burstSeconds: 1 }, nowMs);
  }

  /** Counts a stream that the peer has reset, or that was refused because too many are open. */
  cancellation(nowMs: number): void {
    this.#cancellations.charge(1, nowMs);
  }

  /** Counts a frame for a closed stream. Some clients send one after every call. */
  lateFrame(nowMs: number): void {
    if (this.#freeFrames > 0) this.#freeFrames--;
    else this.cancellation(nowMs);
  }

  /** Returns how long the connection must wait before it reads more input. */
  pauseMs(nowMs: number): number {
    return this.#cancellations.waitMs(nowMs);
  }

  /** Counts a stream that was reset because the peer broke the protocol. Throws ConnectionError if the limit is exceeded. */
  streamError(nowMs: number): void {
    charge(this.#streamErrors, nowMs, 'too many stream errors');
  }

  data(): void {
    // Cap the credit, so that a client can't save it up for a flood.
    this.#freeFrames = Math.min(this.#freeFrames + idleFramesPerData, idleFramesPerSecond);
  }

  /** Counts a frame that carries no request data. Throws ConnectionError if the limit is exceeded. */
  idleFrame(nowMs: number): void {
    if (this.#freeFrames > 0) this.#freeFrames--;
    else charge(this.#idleFrames, nowMs, 'too many control or empty frames');
  }
}

function charge(bucket: TokenBucket, nowMs: number, message: string): void {
  if (bucket.waitMs(nowMs) > 0) throw new ConnectionError(errorCodes.enhanceYourCalm, message);
  bucket.charge(1, nowMs);
}
