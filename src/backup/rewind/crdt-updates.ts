/** Builds the updates that re-create a saved CRDT after the live key has been deleted. */

import { addsNothing } from '../../core/crdt/fields.ts';
import type { TypedState } from '../../core/crdt/typed-state.ts';
import { Change } from '../../gen/kindred/v1/kv.ts';
import { storedLimits } from '../../key-value/stored-limits.ts';
import { changesOf } from '../../key-value/update-changes.ts';
import { changesOfState } from '../../transfer/state-changes.ts';

/** These limits keep an update within the API's 100 changes and 4 MiB, and leave room for `creatingChanges`. */
const changesMax = 98;
const updateBytesMax = 2 * 1024 * 1024;
const membersPerChangeMax = 1_000;

/** Returns the changes of each update. */
export function updatesFor(state: TypedState): readonly (readonly Change[])[] {
  const updates: Change[][] = [];
  let bytes = 0;
  for (const change of changesOfState(state).flatMap(inPieces)) {
    const { length } = Change.encode(change).finish();
    const last = updates.at(-1);
    bytes += length;
    if (last !== undefined && last.length < changesMax && bytes <= updateBytesMax) last.push(change);
    else {
      updates.push([change]);
      bytes = length;
    }
  }
  return updates;
}

/**
 * Adapts `changes` to the fields that other clients have written since the rewind read the key, so that their writes survive.
 * `present` describes the key now. `undeleted` describes the key as it was read if a part of it survived the deletion, and is empty
 * otherwise.
 */
export function besideRacingWrites(
  changes: readonly Change[],
  present: readonly Change[],
  undeleted: readonly Change[],
): Change[] {
  const presentFields = new Set(present.map(fieldOf));
  const before = new Map(undeleted.map((one) => [fieldOf(one), one.change]));
  return changes.flatMap((one): Change[] => {
    if (!presentFields.has(fieldOf(one))) return [one];
    if (overwrites(one)) return [];
    const { path, change } = one;
    const counted = before.get(fieldOf(one));
    if ((change?.$case !== 'count' && change?.$case !== 'countUp') || counted?.$case !== change.$case)
      return [one];
    // A deletion keeps the whole of a counter that has changed since the read, so add only the difference.
    const amount = BigInt(change.value) - BigInt(counted.value as string);
    const isPossible = change.$case === 'count' ? BigInt.asIntN(64, amount) === amount : amount > 0n;
    return isPossible ? [{ path, change: { $case: change.$case, value: String(amount) } }] : [];
  });
}

/**
 * An update that adds nothing, such as a disabled flag, doesn't create an absent key. For such an update, this function returns changes
 * that also add a field and remove it again. The removal only works without a context.
 */
export function creatingChanges(changes: readonly Change[]): Change[] | undefined {
  if (!changesOf(changes, storedLimits, storedLimits).every(addsNothing)) return undefined;
  const path = ['\0'];
  return [
    { path, change: { $case: 'flag', value: true } },
    { path, change: { $case: 'remove', value: true } },
    ...changes,
  ];
}

/** Returns true if the change replaces the value of its field, instead of merging with it. */
export function overwrites({ change }: Change): boolean {
  return change?.$case === 'assign' || change?.$case === 'flag';
}

function fieldOf({ path, change }: Change): string {
  return JSON.stringify([change?.$case, ...path]);
}

function inPieces(whole: Change): readonly Change[] {
  const { path, change } = whole;
  if (change?.$case !== 'set' && change?.$case !== 'onceSet') return [whole];
  const { add, remove } = change.value;
  const pieces = Math.max(1, Math.ceil(Math.max(add.length, remove.length) / membersPerChangeMax));
  return Array.from({ length: pieces }, (_, piece) => {
    const [from, to] = [piece * membersPerChangeMax, (piece + 1) * membersPerChangeMax];
    const value = { add: add.slice(from, to), remove: remove.slice(from, to) };
    return { path, change: { $case: change.$case, value } };
  });
}
