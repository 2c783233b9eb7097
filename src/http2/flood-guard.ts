/** Ends connections whose clients cause work without asking for anything. */

import { TokenBucket } from '../core/rate-limit/token-bucket.ts';
import { ConnectionError, errorCodes } from './frame.ts';

/**
 * A client that has more streams reset than this, at once or in every second, is attacking (CVE-2023-44487). Honest clients give up calls
 * too: at their deadlines, or because another node was faster. A call that is reset in the tick in which it came costs no work.
 */
const resetsPerSecond = 5_000;
/** The same for frames that ask for nothing. */
const idleFramesPerSecond = 10_000;
/**
 * So many of them are free with each DATA frame, in either direction. A Go client measures the round trip with a PING after DATA, and
 * gRPC's C core says with every write what it has taken. So the faster honest clients work, the more of these frames they send.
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

  /** Counts a stream that ended before it was answered, or was refused. Throws ConnectionError beyond the bound. */
  reset(nowMs: number): void {
    charge(this.#resets, nowMs, 'too many streams are reset');
  }

  /** Part of a request or an answer was received or sent. */
  data(): void {
    // Bounded, so that nobody saves them up for a flood.
    this.#freeFrames = Math.min(this.#freeFrames + idleFramesPerData, idleFramesPerSecond);
  }

  /** Counts a frame that asks for nothing. Throws ConnectionError beyond the bound. */
  idleFrame(nowMs: number): void {
    if (this.#freeFrames > 0) this.#freeFrames--;
    else charge(this.#idleFrames, nowMs, 'too many frames that ask for nothing');
  }
}

function charge(bucket: TokenBucket, nowMs: number, message: string): void {
  if (bucket.waitMs(nowMs) > 0) throw new ConnectionError(errorCodes.enhanceYourCalm, message);
  bucket.charge(1, nowMs);
}
