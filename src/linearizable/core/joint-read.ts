/**
 * Reads several keys at a single instant, with one call to one peer. The peer reports all keys in one synchronous step, and the reader
 * reads its own store before and after that call. Version numbers never decrease, so if all three agree, both stores held exactly these
 * records during the peer's step. They form a majority, so no newer record was committed at that instant.
 *
 * All three steps must use the same cluster map, because a store drops the keys that it no longer holds.
 */

import { type AcceptorGroups, allAcceptors, isMajority } from '../../core/cluster-map/acceptor-groups.ts';
import { absentSince, type LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import { type ShownState, stateOf } from './key-agreement.ts';

export type JointStep = 'own-records' | 'peer-versions' | 'own-versions';

/** Limits the work of a step, which blocks the node's main thread. */
export const jointKeysMax = 32;

/** Returns true if both stores are acceptors of a key, and need no other acceptor for a majority. */
export function areMajority(groups: AcceptorGroups, own: number, peer: number): boolean {
  const acceptors = allAcceptors(groups);
  if (own === peer || !acceptors.includes(own) || !acceptors.includes(peer)) return false;
  return isMajority(groups, (store) => store === own || store === peer);
}

/**
 * Returns the states of `count` keys, or `undefined` if they need another kind of read. The generator resumes with one state for each
 * key, once those states are on disk. The list is shorter if a step fails.
 */
export function* readJointly(
  count: number,
  needsLeader: (state: LinearizableRecord, at: number) => boolean,
): Generator<JointStep, readonly LinearizableRecord[] | undefined, readonly ShownState[]> {
  const before = yield 'own-records';
  const states = before.flatMap((shown) => stateOf(shown, [shown]) ?? []);
  if (states.length < count || states.some(needsLeader)) return undefined;
  const theirs = yield 'peer-versions';
  if (!before.every(({ stamp }, at) => theirs[at]?.stamp === stamp)) return undefined;
  const after = yield 'own-versions';
  // Check again, because a value may have expired during the call.
  if (!before.every((shown, at) => isUnchanged(shown, after[at])) || states.some(needsLeader))
    return undefined;
  return states.map((state, at) =>
    state.stamp === 0 ? absentSince(Math.max(state.revision, (theirs[at] as ShownState).floor)) : state,
  );
}

/** A key that is written, deleted and collected is absent again, but its revision floor has risen. */
function isUnchanged(before: ShownState, after: ShownState | undefined): boolean {
  return after?.stamp === before.stamp && (after.stamp > 0 || after.floor === before.floor);
}
