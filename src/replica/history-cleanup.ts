/** Keeps the request histories within their limits, and tells them when they have a gap. */

import type { NodeContext } from '../context/node-context.ts';
import { retryWindowMs } from '../core/linearizable/request-history.ts';
import { logFailure } from '../storage/log-failure.ts';

export interface HistoryFacts {
  /** Returns the running time up to which anti-entropy has synced this store with every other replica. */
  readonly syncedBeforeMs: () => number;
  /** Returns true if this store replaces another one, whose history it lacks. */
  readonly hasPredecessor: () => boolean;
}

/** Returns the function to call after each load measurement. */
export function historyCleanup(
  { store, log }: Pick<NodeContext, 'store' | 'log'>,
  { syncedBeforeMs, hasPredecessor }: HistoryFacts,
): (nowMs: number) => void {
  const onError = logFailure(log, 'deleting old request IDs');
  let isGapNoted = false;
  let warnedMs = Number.NEGATIVE_INFINITY;
  return (nowMs) => {
    if (!isGapNoted && hasPredecessor()) {
      isGapNoted = true;
      store.attempts.noteGap();
    }
    const onOverflow = (): void => {
      if (nowMs - warnedMs < retryWindowMs) return;
      warnedMs = nowMs;
      log.warn(
        { indexBytes: store.attempts.bytes },
        'the request history has no room for ten minutes of writes, so retries may fail with REQUEST_FORGOTTEN. Raise memory.budget_bytes or add nodes',
      );
    };
    store.requests.trim(onError);
    store.attempts.trim(syncedBeforeMs, onOverflow).catch(onError);
  };
}
