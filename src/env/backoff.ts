/** Exponential backoff with full jitter, so that the nodes of a cluster do not all retry a lost node at the same moments. */

import { assert } from '../core/assert.ts';
import { sleep } from './async.ts';
import type { Random, Timers } from './env.ts';

/** How long to wait before the next attempt. */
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

  /** The milliseconds to wait now, uniform between 0 and a ceiling. The ceiling starts at `msMin` and doubles up to `msMax`. */
  next(): number {
    const delayMs = this.#random.fraction() * this.#ceilingMs;
    this.#ceilingMs = Math.min(this.#msMax, this.#ceilingMs * 2);
    return delayMs;
  }

  /** Waits for the next delay, or until `signal` is aborted. */
  wait(timers: Pick<Timers, 'after'>, signal?: AbortSignal): Promise<void> {
    return sleep(timers, this.next(), signal);
  }

  /** Starts over: the last attempt worked. */
  reset(): void {
    this.#ceilingMs = this.#msMin;
  }
}
