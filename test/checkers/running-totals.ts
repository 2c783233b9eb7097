/**
 * Checks linearizable counters (docs/reference/linearizable.md). For each client, a counter includes the total from its last
 * successful call, or from a later call that got no response. Duplicate messages have no effect, however late they arrive.
 *
 * The clients are in test/workload/profiles/counter-profile.ts.
 */

import type { Violation } from './history.ts';

/** One call, including its retries. Each client's calls are listed in order. */
export interface TotalCall {
  readonly bucket: string;
  readonly key: string;
  /** Identifies the client's row in the counter. */
  readonly writer: string;
  readonly total: number;
  outcome: 'counted' | 'not-applied' | 'unknown';
}

export function runningTotals(
  { bucket, key }: { readonly bucket: string; readonly key: string },
  calls: readonly TotalCall[],
  value: number,
  atMs: number,
): readonly Violation[] {
  let sums = new Set([0]);
  for (const ofOne of Map.groupBy(calls, ({ writer }) => writer).values()) {
    const last = ofOne.findLastIndex(({ outcome }) => outcome === 'counted');
    const later = ofOne.slice(last + 1).filter(({ outcome }) => outcome === 'unknown');
    const totals = [ofOne[last]?.total ?? 0, ...later.map(({ total }) => total)];
    sums = new Set([...sums].flatMap((sum) => totals.map((total) => sum + total)));
  }
  if (sums.has(value)) return [];
  const possible = [...sums].sort((a, b) => a - b);
  const shown = possible.length > 4 ? `${possible[0]} to ${possible.at(-1)}` : possible.join(', ');
  const message = `the counter is ${value}, but the totals of its clients add up to ${shown}`;
  return [{ checker: 'running-totals', message, bucket, key, attempts: [], atMs }];
}
