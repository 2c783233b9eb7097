/**
 * Checks counters that have a TTL (docs/develop/data-types.md). If a touch extended the TTL, the counter never expired, so it
 * must include every acknowledged increment. No counter may include more increments than could have been applied.
 *
 * A counter that was reset must include every increment that was acknowledged after the deletion, and must have the TTL of those
 * increments.
 *
 * The clients are in test/simulation/ttl-counters.ts. They don't retry, and every increment adds 1.
 */

import type { Violation } from './history.ts';

export interface CounterHistory {
  readonly bucket: string;
  readonly key: string;
  /** True if a touch that outlasts the run was acknowledged. */
  isTouched: boolean;
  /** `unknown` includes the increments that too few replicas acknowledged to survive the faults. */
  readonly increments: IncrementOutcome[];
}

export type IncrementOutcome = 'done' | 'not-applied' | 'unknown';

/** A counter whose creation and deletion a quorum has acknowledged. Its TTLs are far longer than the run, or Infinity. */
export interface ResetHistory {
  readonly bucket: string;
  readonly key: string;
  /** The TTL that every increment after the first carries. */
  readonly ttlMs: number;
  /** When the deletion was sent. */
  readonly resetMs: number;
  /** The increments that were sent before the deletion returned. */
  readonly overlapping: readonly IncrementOutcome[];
  readonly later: IncrementOutcome[];
}

export interface CounterEnd {
  /** The final value, or 0 if the counter is absent or has expired. */
  readonly count: number;
  /** The largest error of any wall clock during the run. */
  readonly clockErrorMs: number;
  readonly atMs: number;
}

export function incrementsSurvive(
  history: CounterHistory,
  { count, atMs }: CounterEnd,
): readonly Violation[] {
  const { bucket, key, increments } = history;
  const acknowledged = increments.filter((outcome) => outcome === 'done').length;
  const least = history.isTouched ? acknowledged : 0;
  const most = increments.filter((outcome) => outcome !== 'not-applied').length;
  if (count >= least && count <= most) return [];
  const message =
    count < least
      ? `the counter never expired and had ${least} acknowledged increments, but it is ${count}`
      : `the counter is ${count}, but at most ${most} increments were applied`;
  return [{ checker: 'increments-survive', message, bucket, key, attempts: [], atMs }];
}

/** `expiresMs` is the final expiration time, or Infinity. */
export function resetSurvives(
  history: ResetHistory,
  end: CounterEnd & { readonly expiresMs: number },
): readonly Violation[] {
  const { bucket, key } = history;
  const message = resetProblem(history, end, end.expiresMs);
  return message === undefined
    ? []
    : [{ checker: 'increments-survive', message, bucket, key, attempts: [], atMs: end.atMs }];
}

function resetProblem(
  { ttlMs, resetMs, overlapping, later }: ResetHistory,
  { count, clockErrorMs, atMs }: CounterEnd,
  expiresMs: number,
): string | undefined {
  // The expiry and the time with which it is compared can come from different clocks.
  const slackMs = 2 * clockErrorMs + 1;
  if (atMs + slackMs >= ttlMs) return undefined;
  const least = later.filter((outcome) => outcome === 'done').length;
  const most = [...overlapping, ...later].filter((outcome) => outcome !== 'not-applied').length;
  if (count < least)
    return `the counter had ${least} acknowledged increments after its reset, but it is ${count}`;
  if (count > most) return `the counter is ${count}, but at most ${most} increments could survive its reset`;
  if (least === 0) return undefined;
  const earliestMs = resetMs + ttlMs;
  if (expiresMs < earliestMs - slackMs)
    return `the counter expires at ${expiresMs} ms, so it loses ${least} increments that must last ${untilText(earliestMs)}`;
  if (expiresMs > atMs + ttlMs + slackMs)
    return `the counter has a TTL of ${ttlMs} ms since its reset, but it lasts ${untilText(expiresMs)}`;
  return undefined;
}

function untilText(endMs: number): string {
  return Number.isFinite(endMs) ? `until ${endMs} ms` : 'forever';
}
