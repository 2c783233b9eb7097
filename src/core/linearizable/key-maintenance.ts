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

/** A tombstone is collectable only in a later ballot, when acceptors reject all writes that preceded the deletion. */
export function isCollectable({ stamp, value }: LinearizableRecord, { round }: Leadership): boolean {
  return stamp !== 0 && value === undefined && roundOf(stamp) < round;
}

/**
 * Removes a tombstone once all acceptors hold it. If an acceptor lacks it, the leader rewrites it for a later ballot to collect.
 * `mayCollect` checks that the tombstone is old enough and that no membership change is in progress. It runs again just before the
 * removal, because a change may have started by then.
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
 * Rewrites the key if an acceptor lacks its newest record, or still holds a record that the other acceptors have removed. Acceptors
 * reject copies of such records, because they have since promised a higher ballot.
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
 * Rewrites the key unconditionally. This serves an acceptor that reported a corrupt record. It also serves an incoming acceptor,
 * which the leader doesn't query yet and which may have promised a higher ballot than the record's.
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
  // Read the floor after the key, because an acceptor may have removed tombstones up to this point.
  const shown = yield { kind: 'read' };
  if (shown === undefined) return false;
  return (yield { kind: 'raise-floor', floor: floorOf(shown) }) !== undefined;
}
