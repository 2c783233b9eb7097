/**
 * Checks counters that have a TTL (docs/develop/data-types.md). If a touch extended the TTL in time, the counter never expired, so it
 * must include every acknowledged increment. No counter may include more increments than could have been applied.
 *
 * A counter that was reset must include every increment that was acknowledged after the deletion, and must have the TTL of those
 * increments. Not checked: the TTL of a counter that only stale replicas have incremented, beyond a lower bound.
 *
 * The clients are in test/simulation/ttl-counters.ts. They don't retry, and every increment adds 1.
 */

import { isExempt } from './exemptions.ts';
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
  readonly increments: IncrementOutcome[];
}

/** The timeout of every call. A state's own measure of its TTL can fall short by the duration of the call that created it. */
export const callMsMax = 500;

export type IncrementOutcome = 'done' | 'not-applied' | 'unknown';

/** A counter whose creation and deletion a quorum has acknowledged. Its TTLs are far longer than the run, or Infinity. */
export interface ResetHistory {
  readonly bucket: string;
  readonly key: string;
  readonly oldTtlMs: number;
  /** The TTL that every increment after the first carries. */
  readonly newTtlMs: number;
  /** When the deletion was sent. */
  readonly resetMs: number;
  /** The increments that were sent before the deletion returned. */
  readonly overlapping: readonly IncrementOutcome[];
  readonly later: IncrementOutcome[];
  /** True if the replica that coordinated one of the acknowledged increments had seen the deletion. */
  isResetSeen: boolean;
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
  const least = Number.isFinite(history.touchedMs) ? acknowledged : 0;
  const most = increments.filter((outcome) => outcome !== 'not-applied').length;
  if (count < least ? isExempt('crdt-expiry', !neverExpired(history, clockErrorMs)) : count <= most)
    return [];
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
  { oldTtlMs, newTtlMs, resetMs, overlapping, later, isResetSeen }: ResetHistory,
  { count, clockErrorMs, atMs }: CounterEnd,
  expiresMs: number,
): string | undefined {
  // A provisional expiry combines the readings of up to three clocks.
  const slackMs = 4 * clockErrorMs + 1;
  if (atMs + slackMs >= Math.min(oldTtlMs, newTtlMs)) return undefined;
  const least = later.filter((outcome) => outcome === 'done').length;
  const most = [...overlapping, ...later].filter((outcome) => outcome !== 'not-applied').length;
  if (count < least)
    return `the counter had ${least} acknowledged increments after its reset, but it is ${count}`;
  if (count > most) return `the counter is ${count}, but at most ${most} increments could survive its reset`;
  if (least === 0) return undefined;
  const earliestMs = resetMs + (isResetSeen ? newTtlMs : Math.min(oldTtlMs - callMsMax, newTtlMs));
  if (expiresMs < resetMs + newTtlMs - slackMs && !isExempt('crdt-expiry', expiresMs >= earliestMs - slackMs))
    return `the counter expires at ${expiresMs} ms, so it loses ${least} increments that must last ${untilText(earliestMs)}`;
  if (isResetSeen && expiresMs > atMs + newTtlMs + slackMs)
    return `the counter has a TTL of ${newTtlMs} ms since its reset, but it lasts ${untilText(expiresMs)}`;
  return undefined;
}

function untilText(endMs: number): string {
  return Number.isFinite(endMs) ? `until ${endMs} ms` : 'forever';
}
