/**
 * An intent is a transaction's exclusive lock on a key, together with the value that the transaction wants to write. It is part of
 * the key's record, so Paxos replicates and recovers it like any other state. See Percolator (Peng and Dabek, 2010), section 2.2.
 */

import { type ExpiryClock, withRemainingLifetime } from '../../linearizable/core/expiry.ts';
import type { KeyRequest, Stamps } from '../../linearizable/core/key-request.ts';
import type { Attempt, LinearizableRecord } from '../../linearizable/core/linearizable-record.ts';

/** How long a first attempt may keep a request waiting before its coordinator is presumed dead. */
export const abandonedMs = 500;
/** How long an attempt may keep an older transaction waiting before the two are presumed to be deadlocked. */
const deadlockedMs = 20;

export function mustWait({ intent }: LinearizableRecord, { step }: KeyRequest): boolean {
  return intent !== undefined && step?.kind !== 'resolve' && step?.attempt?.id !== intent.attempt.id;
}

/**
 * Returns how long a request waits for a lock before it aborts the holder. This is wound-wait (Rosenkrantz, Stearns and Lewis,
 * 1978): every deadlock includes an older transaction that waits for a younger one. The timeout grows with each restart, so that a
 * slow transaction eventually commits.
 */
export function lockTimeoutMs(holder: Attempt, waiter: Attempt | undefined, allowanceMs: number): number {
  if (waiter !== undefined && isOlder(waiter, holder)) return deadlockedMs;
  return (abandonedMs + allowanceMs) * (1 + holder.restarts);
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
