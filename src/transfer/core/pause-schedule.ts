/** Decides when an export pauses new transactions, and when it gives up. A pause should start only when little work is left. */

export type PauseDecision = 'continue' | 'pause' | 'give-up';

/** A round of at most this many keys is as quick as a round can be. */
const fewKeys = 32;
const pausesMax = 5;

export class PauseSchedule {
  readonly #intervalMs: number;
  #previousKeys = Number.POSITIVE_INFINITY;
  #pausedMs = Number.NEGATIVE_INFINITY;
  #pauses = 0;

  /** After a pause of `pauseMs`, transactions run for at least as long. */
  constructor(pauseMs: number) {
    this.#intervalMs = 2 * pauseMs;
  }

  /** Call this after each round, with the number of keys that the round had to read again, plus the number of unchecked leases. */
  afterRound(keys: number, nowMs: number): PauseDecision {
    const isShrinking = keys > fewKeys && keys < this.#previousKeys * 0.75;
    this.#previousKeys = keys;
    if (isShrinking || nowMs < this.#pausedMs + this.#intervalMs) return 'continue';
    if (this.#pauses === pausesMax) return 'give-up';
    this.#pauses++;
    this.#pausedMs = nowMs;
    return 'pause';
  }
}
