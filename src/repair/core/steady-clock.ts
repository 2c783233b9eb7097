/**
 * A view of the wall clock for decisions that can't be undone. If the wall clock jumps backward, this clock
 * follows immediately. If the wall clock jumps forward, this clock follows only after the jump has lasted for
 * at least `delayMs` of running time. The first reading after a restart is always trusted, because there is
 * nothing to compare it with.
 */
export class SteadyClock {
  readonly #delayMs: number;
  /**
   * The minimum difference between the wall clock and the running time. One field covers the current period,
   * and the other covers the previous period.
   */
  #offsetMicros = Number.POSITIVE_INFINITY;
  #offsetBeforeMicros = Number.POSITIVE_INFINITY;
  #periodEndMs = 0;

  constructor(delayMs: number) {
    this.#delayMs = delayMs;
  }

  /** Records a reading of both clocks, and returns the steady time in microseconds since 1970. */
  observe(wallMicros: number, runningMs: number): number {
    if (runningMs >= this.#periodEndMs) {
      this.#offsetBeforeMicros = this.#offsetMicros;
      this.#offsetMicros = Number.POSITIVE_INFINITY;
      this.#periodEndMs = runningMs + this.#delayMs;
    }
    const runningMicros = runningMs * 1_000;
    this.#offsetMicros = Math.min(this.#offsetMicros, wallMicros - runningMicros);
    return runningMicros + Math.min(this.#offsetMicros, this.#offsetBeforeMicros);
  }
}
