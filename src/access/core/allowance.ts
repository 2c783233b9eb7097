/**
 * A token bucket that holds one second's worth of tokens. The bucket can go into debt for two reasons: a
 * response's size is known only after the request has run, and a single request may exceed the capacity. The
 * next request then waits until the debt is paid.
 */

/** The bucket is full after this time, so a longer delay would waste tokens. */
const refillMs = 1000;

export class Allowance {
  readonly #spare: number;
  #left: number;
  #atMs: number;
  /** The latest charge, which estimates the cost of a rejected request. */
  #lastAmount = 1;
  /** When the last rejected request will be retried. */
  #lastRetryMs = Number.NEGATIVE_INFINITY;

  /** `spare` enlarges the token bucket. */
  constructor(perSecond: number, nowMs: number, spare = 0) {
    this.#spare = spare;
    this.#left = holds(perSecond) + spare;
    this.#atMs = nowMs;
  }

  /** Returns the milliseconds until tokens are available, or 0 if they already are. The rate may change between calls. */
  waitMs(perSecond: number, nowMs: number): number {
    const left = this.leftAt(perSecond, nowMs);
    return left > 0 ? 0 : Math.ceil(((1 - left) / perSecond) * 1000);
  }

  /** Returns the number of tokens, which is negative while the bucket is in debt. */
  leftAt(perSecond: number, nowMs: number): number {
    this.#left = Math.min(
      holds(perSecond) + this.#spare,
      this.#left + (Math.max(0, nowMs - this.#atMs) * perSecond) / 1000,
    );
    this.#atMs = nowMs;
    return this.#left;
  }

  /**
   * Like `waitMs`, for a request that is being rejected. The delay also pays for the requests that were rejected before it, so that
   * their retries arrive at the quota's rate instead of all at once.
   */
  retryAfterMs(perSecond: number, nowMs: number): number {
    const waitMs = this.waitMs(perSecond, nowMs);
    if (waitMs === 0) return 0;
    const queuedMs = this.#lastRetryMs - nowMs + (this.#lastAmount * 1000) / perSecond;
    const delayMs = this.#lastRetryMs <= nowMs ? waitMs : Math.max(waitMs, Math.min(queuedMs, refillMs));
    this.#lastRetryMs = nowMs + delayMs;
    return Math.ceil(delayMs);
  }

  use(amount: number): void {
    if (amount > 0) this.#lastAmount = amount;
    this.#left -= amount;
  }
}

/** Returns the token bucket's capacity. The minimum is 1, so that there is always room for a whole token. */
function holds(perSecond: number): number {
  return Math.max(1, perSecond);
}
