/** Delays a bucket's new transactions, so that an export can catch up with them. Safety never depends on a pause. */

import { sleep } from '../env/async.ts';
import type { Env } from '../env/env.ts';

/** A pause ends after this long, even if its export has died. */
export const pauseMsMax = 2_000;

interface Pause {
  readonly bucket: string;
  readonly untilMs: number;
  readonly ended: AbortController;
}

export class TransactionPauses {
  readonly #env: Pick<Env, 'clock' | 'timers'>;
  readonly #pauses = new Map<number, Pause>();

  constructor(env: Pick<Env, 'clock' | 'timers'>) {
    this.#env = env;
  }

  begin(id: number, bucket: string): void {
    this.#removeExpired();
    this.end(id);
    const untilMs = this.#env.clock.monotonicMs() + pauseMsMax;
    this.#pauses.set(id, { bucket, untilMs, ended: new AbortController() });
  }

  end(id: number): void {
    this.#pauses.get(id)?.ended.abort();
    this.#pauses.delete(id);
  }

  /**
   * Returns a promise if the bucket is paused. A transaction waits only for the current pauses, and for at most half of the time until
   * its deadline, so that it can still finish.
   */
  wait(bucket: string, deadlineMs: number): Promise<unknown> | undefined {
    if (this.#pauses.size === 0) return undefined;
    this.#removeExpired();
    const { clock, timers } = this.#env;
    const nowMs = clock.monotonicMs();
    const waitMsMax = Math.max(0, deadlineMs - nowMs) / 2;
    const waits = [...this.#pauses.values()]
      .filter((pause) => pause.bucket === bucket)
      .map(({ untilMs, ended }) => sleep(timers, Math.min(untilMs - nowMs, waitMsMax), ended.signal));
    return waits.length === 0 ? undefined : Promise.all(waits);
  }

  #removeExpired(): void {
    const nowMs = this.#env.clock.monotonicMs();
    for (const [id, { untilMs }] of this.#pauses) if (untilMs <= nowMs) this.end(id);
  }
}
