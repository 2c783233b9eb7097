/** The leader's background work: collecting tombstones and repairing records. */

import { roundOf } from '../../core/cluster-map/stamp.ts';
import type { LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import { type Asking, latestState, type ReportedCorruption, writeRecord } from './key-agreement.ts';
import type { Leadership, LedKey } from './leadership.ts';

/**
 * A tombstone can be collected only in a later ballot than the one in which it was written. By then, acceptors reject any delayed
 * write from before the deletion, so the key can't reappear. A locked key is never collected, because its intent may hold a value.
 */
export function isCollectable({ stamp, value, intent }: LinearizableRecord, { round }: Leadership): boolean {
  return stamp !== 0 && value === undefined && intent === undefined && roundOf(stamp) < round;
}

/**
 * Removes a tombstone once all acceptors hold it. If an acceptor lacks the tombstone, the leader rewrites the tombstone and leaves
 * the removal to a later ballot. `mayCollect` checks that the tombstone is old enough and that no membership change is in progress.
 * The check is repeated just before the removal, because a membership change may have started by then.
 */
export function* collectDeletion(
  lead: Leadership,
  key: LedKey,
  mayCollect: (deletion: LinearizableRecord) => boolean,
): Asking<boolean> {
  const state = yield* latestState(lead, key);
  if (state === undefined) return false;
  // The node that requested garbage collection may still hold a tombstone that the other acceptors have removed.
  if (state.stamp === 0) yield* repairRecord(lead, key);
  if (state.stamp === 0 || !mayCollect(state)) return false;
  const shown = yield { kind: 'compare' };
  if (shown === undefined || key.latest !== state || !mayCollect(state)) return false;
  if (shown.every(({ stamp }) => stamp === state.stamp)) {
    return (yield { kind: 'remove', record: state }) !== undefined;
  }
  yield* writeRecord(key, { ...state, stamp: lead.nextStamp() });
  return false;
}

/**
 * Rewrites the key if an acceptor lacks the newest record, or still holds a record that the other acceptors have removed. The
 * acceptors can't fix this by copying from each other, because they reject copies from ballots below the one they have promised.
 */
export function* repairRecord(lead: Leadership, key: LedKey): Asking<boolean> {
  const state = yield* latestState(lead, key);
  if (state === undefined) return false;
  const shown = yield { kind: 'compare' };
  if (key.latest !== state) return true;
  if (shown?.every(({ stamp }) => stamp === state.stamp) === true) {
    // Every acceptor has the record, so it is committed even if its write timed out.
    key.committed = Math.max(key.committed, state.stamp);
    return true;
  }
  return yield* writeRecord(key, { ...state, stamp: lead.nextStamp() });
}

/**
 * Rewrites the key unconditionally. This is needed when an acceptor has reported a corrupt record. It is also needed to replicate
 * the key to a newly added acceptor, which the leader doesn't query yet. Copying the record isn't enough, because the new acceptor
 * rejects the copy if it has promised a higher ballot.
 */
export function* rewriteRecord(
  lead: Leadership,
  key: LedKey,
  corruption?: ReportedCorruption,
): Asking<boolean> {
  const state = yield* latestState(lead, key);
  if (state === undefined) return false;
  return yield* writeRecord(key, { ...state, stamp: lead.nextStamp() }, corruption);
}
