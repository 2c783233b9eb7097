/** Closes connections that flood the server with resets or control frames. */

import { TokenBucket } from '../core/rate-limit/token-bucket.ts';
import { ConnectionError, errorCodes } from './frame.ts';

/**
 * The rate and burst limit for stream resets, which protects against Rapid Reset attacks (CVE-2023-44487). The limit is high
 * because legitimate clients also cancel calls, at their deadlines or when another node responds first. A call that is reset in the
 * same tick in which it arrived causes no work.
 */
const resetsPerSecond = 5_000;
/** The rate and burst limit for frames that carry no request data. */
const idleFramesPerSecond = 10_000;
/**
 * Each DATA frame, sent or received, allows this many extra control frames that don't count toward the limit. Busy clients
 * legitimately send many control frames: grpc-go measures the round trip with a PING after DATA, and the gRPC C core sends a
 * WINDOW_UPDATE with every write.
 */
const idleFramesPerData = 4;

export class FloodGuard {
  readonly #resets: TokenBucket;
  readonly #idleFrames: TokenBucket;
  #freeFrames = 0;

  constructor(nowMs: number) {
    this.#resets = new TokenBucket({ ratePerSecond: resetsPerSecond, burstSeconds: 1 }, nowMs);
    this.#idleFrames = new TokenBucket({ ratePerSecond: idleFramesPerSecond, burstSeconds: 1 }, nowMs);
  }

  /**
   * Counts a stream that was rejected, or that was reset before it got a response. Throws ConnectionError if the limit is exceeded.
   */
  reset(nowMs: number): void {
    charge(this.#resets, nowMs, 'too many stream resets');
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
