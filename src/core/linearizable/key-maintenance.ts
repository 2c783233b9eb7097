/** What a leader does for a key when no client asks: it collects deletions, mends damaged records, and hands keys over to new owners. */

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
 * Whether a leader may collect the deletion at all: only in a later round than that of the deletion. By then no owner accepts a
 * record that was written before it.
 */
export function isCollectable({ stamp, value }: LinearizableRecord, { round }: Leadership): boolean {
  return stamp !== 0 && value === undefined && roundOf(stamp) < round;
}

/**
 * Removes a deletion once all owners hold it. If an owner lacks it, the leader writes it again, and a later round can collect it.
 * `mayCollect`: whether the deletion is old enough and the owners are not changing. It is asked again before the removal, because
 * a change may have begun meanwhile.
 */
export function* collectDeletion(
  lead: Leadership,
  key: LedKey,
  mayCollect: (deletion: LinearizableRecord) => boolean,
): Asking<boolean> {
  const state = yield* latestState(lead, key);
  if (state === undefined) return false;
  // Who asks for it may have kept a deletion that the others have forgotten.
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
 * Writes the key again if an owner lacks its newest record, or has kept one that the others have forgotten. Owners do not take such records from
 * each other, because they have promised a later round since.
 */
export function* repairRecord(lead: Leadership, key: LedKey): Asking<boolean> {
  const state = yield* latestState(lead, key);
  if (state === undefined) return false;
  const shown = yield { kind: 'compare' };
  if (key.latest !== state) return true;
  if (shown?.every(({ stamp }) => stamp === state.stamp) === true) {
    // The owners may have stored it only after its writer had given up.
    key.agreed = Math.max(key.agreed, state.stamp);
    return true;
  }
  return yield* writeRecord(key, { ...state, stamp: lead.nextStamp() });
}

/**
 * Writes the key again, whatever the owners hold. This is for an owner that reported a damaged record, and for a next owner: the
 * leader does not ask it yet, and it may have promised a later round than that of the record.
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
 * While two groups of owners decide, makes sure that a majority of each holds the key and the floor of its partition. Once that
 * is true of every key, the new owners may decide alone.
 */
export function* handOverKey(lead: Leadership, key: LedKey): Asking<boolean> {
  const state = yield* latestState(lead, key);
  if (state === undefined || (yield* settle(lead, key, state)) === undefined) return false;
  // Asked for after the look at the key, because an owner may have removed deletions until then.
  const shown = yield { kind: 'read' };
  if (shown === undefined) return false;
  return (yield { kind: 'raise-floor', floor: floorOf(shown) }) !== undefined;
}
