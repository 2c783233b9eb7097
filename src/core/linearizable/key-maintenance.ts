/** The leader's background work: collecting tombstones, repairing records, and transferring keys to new acceptors. */

import {
  type Asking,
  floorOf,
  latestState,
  type ReportedCorruption,
  settle,
  writeRecord,
} from './key-agreement.ts';
import type { Leadership, LedKey } from './leadership.ts';
import type { LinearizableRecord } from './linearizable-record.ts';
import { roundOf } from './stamp.ts';

/**
 * A tombstone can be collected only in a later ballot, because acceptors then reject any delayed write that preceded the deletion.
 */
export function isCollectable({ stamp, value }: LinearizableRecord, { round }: Leadership): boolean {
  return stamp !== 0 && value === undefined && roundOf(stamp) < round;
}

/**
 * Removes a tombstone once all acceptors hold it. If an acceptor lacks the tombstone, the leader rewrites it, and it is collected
 * in a later ballot. `mayCollect` checks that the tombstone is old enough and that no membership change is in progress. The check
 * is repeated just before the removal, because a membership change may have started by then.
 */
export function* collectDeletion(
  lead: Leadership,
  key: LedKey,
  mayCollect: (deletion: LinearizableRecord) => boolean,
): Asking<boolean> {
  const state = yield* latestState(lead, key);
  if (state === undefined) return false;
  // The node that requested the collection may still hold a tombstone that the other acceptors have removed.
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
 * Rewrites the key if an acceptor lacks its newest record, or still holds a record that the other acceptors have removed. Copying
 * the record between acceptors wouldn't work, because they have since promised a higher ballot and would reject the copy.
 */
export function* repairRecord(lead: Leadership, key: LedKey): Asking<boolean> {
  const state = yield* latestState(lead, key);
  if (state === undefined) return false;
  const shown = yield { kind: 'compare' };
  if (key.latest !== state) return true;
  if (shown?.every(({ stamp }) => stamp === state.stamp) === true) {
    // The acceptors may have stored the record after the write timed out.
    key.committed = Math.max(key.committed, state.stamp);
    return true;
  }
  return yield* writeRecord(key, { ...state, stamp: lead.nextStamp() });
}

/**
 * Rewrites the key unconditionally. This is needed when an acceptor has reported a corrupt record. It is also needed for a new
 * acceptor, which the leader doesn't query yet and which may have promised a higher ballot than the record's.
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

/**
 * During the joint phase, ensures that a majority of both the old and the new acceptors holds the key and the partition's revision
 * floor. Once that is true for every key, the new acceptors can take over.
 */
export function* transferKey(lead: Leadership, key: LedKey): Asking<boolean> {
  const state = yield* latestState(lead, key);
  if (state === undefined || (yield* settle(lead, key, state)) === undefined) return false;
  // Read the floor after the key, because an acceptor may have removed tombstones, and raised its floor, in the meantime.
  const shown = yield { kind: 'read' };
  if (shown === undefined) return false;
  return (yield { kind: 'raise-floor', floor: floorOf(shown) }) !== undefined;
}
