/**
 * Counters of linearizable keys (docs/develop/linearizable.md): a counter holds, of each client, the total of the last call that counted. That is the last
 * one that was answered, or a later one without an answer. Messages that come again, however late, change nothing.
 *
 * The clients are those of test/workload/profiles/counter-profile.ts.
 */

import type { Violation } from './history.ts';

/** One call, with all attempts at it. Those of a client are in the order in which it made them. */
export interface TotalCall {
  readonly bucket: string;
  readonly key: string;
  /** Names the client's row. */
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
  const message = `the counter is ${value}, and the totals of its clients give ${shown}`;
  return [{ checker: 'running-totals', message, bucket, key, attempts: [], atMs }];
}
