/** Notices when a store's reads keep failing with I/O errors. The node stays up, but it can't merge the writes that need those reads. */

import type { Env, Timer } from '../../env/env.ts';

/** Reads count as failing once failures have spanned this time, so that a single error doesn't count. */
const failingMs = 2_000;
/** They stop counting as failing after this time without a failure. */
const recoveredMs = 10_000;

export class ReadFailures {
  readonly #env: Pick<Env, 'clock' | 'timers'>;
  readonly #listeners: ((isFailing: boolean) => void)[] = [];
  #firstMs = 0;
  #lastMs = Number.NEGATIVE_INFINITY;
  /** Set while reads count as failing. */
  #recovery: Timer | undefined;

  constructor(env: Pick<Env, 'clock' | 'timers'>) {
    this.#env = env;
  }

  onChange(listener: (isFailing: boolean) => void): void {
    this.#listeners.push(listener);
  }

  failed(): void {
    const nowMs = this.#env.clock.monotonicMs();
    if (nowMs - this.#lastMs > recoveredMs) this.#firstMs = nowMs;
    this.#lastMs = nowMs;
    if (nowMs - this.#firstMs < failingMs) return;
    if (this.#recovery === undefined) this.#report(true);
    this.#recovery?.cancel();
    this.#recovery = this.#env.timers.after(recoveredMs, () => {
      this.#recovery = undefined;
      this.#report(false);
    });
  }

  #report(isFailing: boolean): void {
    for (const listener of this.#listeners) listener(isFailing);
  }
}
