/**
 * Checks counters that have a TTL (docs/develop/data-types.md). If a touch extended the TTL in time, the counter never expired, so it
 * must include every acknowledged increment. No counter may include more increments than could have been applied.
 *
 * The clients are in test/simulation/ttl-counters.ts. They don't retry, and every increment adds 1.
 */

import type { Violation } from './history.ts';

export interface CounterHistory {
  readonly bucket: string;
  readonly key: string;
  /** When the first increment was sent. */
  readonly createdMs: number;
  /** The TTL that every increment carries. */
  readonly ttlMs: number;
  /** When a touch that outlasts the run was acknowledged, or Infinity. */
  touchedMs: number;
  /** `unknown` includes the increments that too few replicas acknowledged to survive the faults. */
  readonly increments: ('done' | 'not-applied' | 'unknown')[];
}

export interface CounterEnd {
  /** The final value, or 0 if the counter is absent or has expired. */
  readonly count: number;
  /** The largest error of any wall clock during the run. */
  readonly clockErrorMs: number;
  readonly atMs: number;
}

/** Returns true if the touch was acknowledged before the first TTL could have ended according to any clock. */
export function neverExpired({ createdMs, ttlMs, touchedMs }: CounterHistory, clockErrorMs: number): boolean {
  return touchedMs + 2 * clockErrorMs < createdMs + ttlMs;
}

export function incrementsSurvive(
  history: CounterHistory,
  { count, clockErrorMs, atMs }: CounterEnd,
): readonly Violation[] {
  const { bucket, key, increments } = history;
  const acknowledged = increments.filter((outcome) => outcome === 'done').length;
  const least = neverExpired(history, clockErrorMs) ? acknowledged : 0;
  const most = increments.filter((outcome) => outcome !== 'not-applied').length;
  if (count >= least && count <= most) return [];
  const message =
    count < least
      ? `the counter never expired and had ${least} acknowledged increments, but it is ${count}`
      : `the counter is ${count}, but at most ${most} increments were applied`;
  return [{ checker: 'increments-survive', message, bucket, key, attempts: [], atMs }];
}
