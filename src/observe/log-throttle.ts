/** Keeps a recurring warning from flooding the log, by allowing one line per key in each interval. */
export class LogThrottle {
  readonly #intervalMs: number;
  readonly #loggedAtMs = new Map<string, number>();

  constructor(intervalMs: number) {
    this.#intervalMs = intervalMs;
  }

  /** Whether the caller should log now. The throttle remembers every key, so the set of keys must be bounded. */
  allows(key: string, nowMs: number): boolean {
    if (nowMs - (this.#loggedAtMs.get(key) ?? Number.NEGATIVE_INFINITY) < this.#intervalMs) return false;
    this.#loggedAtMs.set(key, nowMs);
    return true;
  }
}
