import { assert } from '../core/assert.ts';
import { sleep } from './async.ts';
import type { Random, Timers } from './env.ts';

/** Exponential backoff with full jitter, so that nodes don't all retry at the same moment. */
export class Backoff {
  readonly #random: Random;
  readonly #msMin: number;
  readonly #msMax: number;
  #ceilingMs: number;

  constructor(
    dependencies: { readonly random: Random },
    options: { readonly msMin: number; readonly msMax: number },
  ) {
    assert(options.msMin > 0 && options.msMin <= options.msMax, 'backoff: 0 < msMin <= msMax');
    this.#random = dependencies.random;
    this.#msMin = options.msMin;
    this.#msMax = options.msMax;
    this.#ceilingMs = options.msMin;
  }

  /** Returns a uniformly random delay between 0 and a ceiling. The ceiling starts at `msMin` and doubles up to `msMax`. */
  next(): number {
    const delayMs = this.#random.fraction() * this.#ceilingMs;
    this.#ceilingMs = Math.min(this.#msMax, this.#ceilingMs * 2);
    return delayMs;
  }

  /** Waits for the next delay, or until `signal` is aborted. */
  wait(timers: Pick<Timers, 'after'>, signal?: AbortSignal): Promise<void> {
    return sleep(timers, this.next(), signal);
  }

  /** Resets the ceiling after a successful attempt. */
  reset(): void {
    this.#ceilingMs = this.#msMin;
  }
}
