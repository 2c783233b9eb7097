/**
 * A token bucket that holds one second's worth of tokens. The bucket can go into debt for two reasons: a
 * response's size is known only after the request has run, and a single request may exceed the capacity. The
 * next request then waits until the debt is paid.
 */

export class Allowance {
  #left: number;
  #atMs: number;

  constructor(perSecond: number, nowMs: number) {
    this.#left = holds(perSecond);
    this.#atMs = nowMs;
  }

  /** Returns the milliseconds until tokens are available, or 0 if they already are. The rate may change between calls. */
  waitMs(perSecond: number, nowMs: number): number {
    this.#left = Math.min(
      holds(perSecond),
      this.#left + (Math.max(0, nowMs - this.#atMs) * perSecond) / 1000,
    );
    this.#atMs = nowMs;
    return this.#left > 0 ? 0 : Math.ceil(((1 - this.#left) / perSecond) * 1000);
  }

  use(amount: number): void {
    this.#left -= amount;
  }
}

/** Returns the token bucket's capacity. The minimum is 1, so that there is always room for a whole token. */
function holds(perSecond: number): number {
  return Math.max(1, perSecond);
}
