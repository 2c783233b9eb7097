/** How a leader learns the state of a key, changes it, and makes sure that a majority of the owners holds it. */

import type { Asking, ReportedCorruption } from './asking.ts';
import type { Leadership, LedKey } from './leadership.ts';
import type { LinearizableRecord } from './linearizable-record.ts';
import { newestOf, stateOf } from './shown-state.ts';

/** The newest state of the key. `undefined`: too few owners have answered. */
export function* latestState({ groups }: Leadership, key: LedKey): Asking<LinearizableRecord | undefined> {
  if (key.latest !== undefined) return key.latest;
  const shown = yield { kind: 'read' };
  // What this leader has written meanwhile is newer than what the owners showed.
  if (shown === undefined || key.latest !== undefined) return shown && key.latest;
  const newest = newestOf(groups, shown);
  key.latest = stateOf(newest, shown);
  // A key without a record is in its first state, which nobody has to hold.
  if (newest.isLinearizable || newest.stamp === 0) key.agreed = newest.stamp;
  return key.latest;
}

/** Makes a record the newest state of the key, and sends it to all owners. True: a majority holds it. */
export function* writeRecord(
  key: LedKey,
  record: LinearizableRecord,
  mends?: ReportedCorruption,
): Asking<boolean> {
  key.latest = record;
  key.writing = record;
  const responses = yield { kind: 'write', record, mends };
  if (key.writing === record) key.writing = undefined;
  if (responses === undefined) return false;
  if (record.stamp > key.agreed) key.agreed = record.stamp;
  return true;
}

/**
 * Makes sure that a majority holds a state before anybody sees it: otherwise a later leader might not find it. `written`: it did
 * so by writing the key again, which shows that the round has stood since the call. `undefined`: it cannot tell.
 *
 * The record gets a stamp of the leader's present round. Under its old stamp it could still lose to a record of a round between
 * the two.
 */
export function* settle(
  lead: Leadership,
  key: LedKey,
  state: LinearizableRecord,
): Asking<'held' | 'written' | undefined> {
  let how: 'held' | 'written' = 'held';
  while (key.agreed < state.stamp) {
    if (key.writing !== undefined && key.writing.stamp >= state.stamp) {
      if ((yield { kind: 'wait', stamp: state.stamp }) === undefined) return undefined;
    } else {
      const latest = key.latest ?? state;
      if (!(yield* writeRecord(key, { ...latest, stamp: lead.nextStamp() }))) return undefined;
      how = 'written';
    }
  }
  return how;
}
