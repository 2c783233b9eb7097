/**
 * A view of the wall clock for decisions that can't be undone. It follows a backward step immediately, but follows a forward step
 * only after the step has lasted for at least `delayMs` of running time. It has to trust the first reading after a restart.
 */
export class SteadyClock {
  readonly #delayMs: number;
  /** The smallest offsets of the wall clock from the running time, in the current period and in the one before it. */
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
