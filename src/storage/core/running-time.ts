/**
 * A store's running time is its total uptime across restarts. It stops while the node is down, and never runs faster than real
 * time. Kindred uses it to decide whether data is old enough to discard, so that a wall-clock jump can't make data look old.
 */

/** At most this much time is counted between two clock readings. A longer gap means that the process was paused. */
const gapMsMax = 1_000;

export class RunningTime {
  readonly #monotonicMs: () => number;
  readonly #skippedMs: () => number;
  #lookedMs: number;
  #totalMs: number;

  /**
   * `startAtMs` is the stored running time. Call `now` at least once a second, or the running time falls
   * behind. `skippedMs` returns the time that a test server has skipped. That time is not limited by
   * `gapMsMax`.
   */
  constructor(monotonicMs: () => number, startAtMs: number, skippedMs: () => number = () => 0) {
    this.#monotonicMs = monotonicMs;
    this.#skippedMs = skippedMs;
    this.#lookedMs = monotonicMs();
    this.#totalMs = startAtMs;
  }

  /** Returns whole milliseconds, and never decreases. */
  now(): number {
    const nowMs = this.#monotonicMs();
    this.#totalMs += Math.min(gapMsMax, Math.max(0, nowMs - this.#lookedMs));
    this.#lookedMs = nowMs;
    return Math.floor(this.#totalMs) + this.#skippedMs();
  }

  /** Advances the running time to `totalMs` if it is behind. `totalMs` is a timestamp that was read from stored data. */
  atLeast(totalMs: number): void {
    this.#totalMs = Math.max(this.#totalMs, totalMs - this.#skippedMs());
  }
}
