/**
 * An intent is a transaction's exclusive lock on a key, together with the value that the transaction wants to write. It is part of
 * the key's record, so Paxos replicates and recovers it like any other state. See Percolator (Peng and Dabek, 2010), section 2.2.
 */

import { type ExpiryClock, withRemainingLifetime } from '../../core/linearizable/expiry.ts';
import type { Attempt, LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import { withEntryExpiry } from '../../core/linearizable/record-history.ts';
import type { KeyRequest, Stamps } from './key-request.ts';

/** How long the coordinator of a first attempt may be silent before it is presumed dead. */
export const abandonedMs = 500;

export function mustWait({ intent }: LinearizableRecord, { step }: KeyRequest): boolean {
  return intent !== undefined && step?.kind !== 'resolve' && step?.attempt?.id !== intent.attempt.id;
}

/**
 * Returns the last time at which an attempt may get a lock that it has waited for. A later lock would block other transactions and
 * then time out. Locking and committing take up to five round trips, and the status read that began at `readMs` has just measured one.
 */
export function lastLockMs(readMs: number, nowMs: number, deadlineMs: number): number {
  return deadlineMs - Math.min(5 * (nowMs - readMs), (deadlineMs - nowMs) / 2);
}

export function isOlder(one: Attempt, other: Attempt): boolean {
  return one.startedAt === other.startedAt ? one.id < other.id : one.startedAt < other.startedAt;
}

/**
 * Returns the record without the attempt's intent, or `undefined` if it has no such intent. `committed` is the version number that
 * the attempt's decision lists for this key, or 0. An intent with another number comes from a delayed duplicate of the lock request.
 */
export function withoutIntent(
  state: LinearizableRecord,
  { attempt, committed }: { readonly attempt: Attempt; readonly committed: number },
  clock: ExpiryClock,
  stamps: Stamps,
): LinearizableRecord | undefined {
  const { intent } = state;
  if (intent?.attempt.id !== attempt.id) return undefined;
  const staged = intent.stamp === committed ? intent.staged : undefined;
  const resolved =
    staged === undefined
      ? state
      : withRemainingLifetime({ ...state, ...staged, lease: staged.lease, revision: intent.stamp }, clock);
  return { ...resolved, stamp: stamps.nextStamp(), intent: undefined };
}

/**
 * Gives the attached value that the attempt replaces the expiration time of its lease in the staged history. The intent keeps its
 * version number, which the coordinator commits. Returns `undefined` if the attempt has staged no history.
 */
export function withLeasedEntry(
  state: LinearizableRecord,
  attempt: Attempt,
  expiresAt: number | undefined,
  stamps: Stamps,
): LinearizableRecord | undefined {
  const { intent, revision } = state;
  if (intent?.attempt.id !== attempt.id || intent.staged?.history === undefined) return undefined;
  const staged = { ...intent.staged, history: withEntryExpiry(intent.staged.history, revision, expiresAt) };
  return { ...state, stamp: stamps.nextStamp(), intent: { ...intent, staged } };
}
