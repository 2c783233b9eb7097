/** Limits how long exports and imports keep retrying without making progress. */

import { setTimeout as sleep } from 'node:timers/promises';
import { Backoff } from '../env/backoff.ts';
import { systemEnv } from '../env/system-env.ts';
import type { CallFailure } from '../toolkit/client/failure.ts';

const timeoutMs = 60_000;

/** Returns true if a retry may succeed. A bulk transfer also retries a node's internal errors, because it is costly to start over. */
export function isTransientFailure(failure: CallFailure): boolean {
  return failure.isTransient || failure.code === 'INTERNAL';
}

/**
 * Returns true if the node doesn't know a bucket only because its cluster map is older than `mapVersion`, such as after a restart.
 */
export function isOutdated({ reason, detail }: CallFailure, mapVersion: number): boolean {
  return reason === 'BUCKET_UNKNOWN' && (detail?.topologyEpoch ?? 0) < mapVersion;
}

export class RetryBudget {
  readonly #signal: AbortSignal;
  #sinceMs = performance.now();
  readonly #backoff = new Backoff(systemEnv(), { msMin: 100, msMax: 5_000 });

  constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  /** Resets the budget after progress. */
  renew(): void {
    this.#sinceMs = performance.now();
    this.#backoff.reset();
  }

  /** Backs off, or throws the failure if there has been no progress for too long. */
  async pause(failure: CallFailure): Promise<void> {
    // Under a quota, part of every batch may be rejected for as long as the transfer runs.
    if (failure.quotaWaitMs !== undefined) this.renew();
    if (performance.now() - this.#sinceMs > timeoutMs) throw failure;
    const waitMs = Math.max(this.#backoff.next(), failure.retryAfterMs ?? 0);
    await sleep(waitMs, undefined, { signal: this.#signal }).catch(() => {});
  }
}
