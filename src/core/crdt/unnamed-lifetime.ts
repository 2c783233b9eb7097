/**
 * A CRDT state from before storage format 16 is one lifetime without a name. So is one that is created before the cluster is upgraded, or
 * imported from a plain value. Two such states can't tell whether they belong to the same lifetime, so their merge infers that from their
 * times and clocks. The laws in data-type.ts apply, with the exceptions described at `hasEndedBefore`, `hasOutlived` and
 * `mergeReclaimed`. An upgraded cluster never starts this lifetime again (lifetimes.ts).
 */

import { counterOf, covers, descends, joinClocks, type VectorClock } from '../causality/clocks.ts';
import type { Clocks, HasSeen, Write } from './data-type.ts';
import { type Ending, endLifetime, hasEndedLifetime } from './ended-lifetime.ts';
import { addsNothing, changeFields, clearEndedFields, clearFields, exists, type Fields } from './fields.ts';
import { type KnownUpdate, latestUpdates, withLatest } from './known-update.ts';
import { isReclaimedState, isUndeleted, reclaimedFields, refilledFields } from './reclaimed-state.ts';
import { mergeOpenFields, rowStartOf } from './removed-counters.ts';
import { isLiveState, laterExpiry, type StateExpiry } from './state-expiry.ts';
import type { Update } from './update.ts';

/** The members are those of `TypedState`. */
export interface UnnamedLifetime {
  readonly name?: undefined;
  readonly fields: Fields;
  readonly changedAt: number;
  readonly expiry: StateExpiry;
  readonly updates: readonly KnownUpdate[];
}

const never = Number.POSITIVE_INFINITY;

const emptyState: UnnamedLifetime = {
  fields: [],
  changedAt: 0,
  expiry: { isFirst: true, setAt: never, expiresAt: undefined },
  updates: [],
};

/** Merges the states of two replicas. Returns one of the arguments if it already equals the result. */
export function mergeUnnamed(
  a: UnnamedLifetime | undefined,
  b: UnnamedLifetime | undefined,
  clocks: Clocks,
): UnnamedLifetime | undefined {
  if (b === undefined) return a && mergeInto(a, emptyState, clocks);
  if (a === undefined) return orSame(b, mergeInto(emptyState, b, clocks), clocks.b);
  const isReclaimed = isReclaimedState(a);
  if (isReclaimed === isReclaimedState(b)) return mergeAlike(a, b, clocks);
  return isReclaimed ? mergeReclaimed(a, b, clocks) : mergeReclaimed(b, a, { a: clocks.b, b: clocks.a });
}

function mergeAlike(a: UnnamedLifetime, b: UnnamedLifetime, clocks: Clocks): UnnamedLifetime {
  if (hasEndedBefore(a, b, clocks.a, clocks.b)) return mergeInto(endedBefore(a, b, clocks.b), b, clocks);
  if (hasEndedBefore(b, a, clocks.b, clocks.a)) return mergeInto(a, endedBefore(b, a, clocks.a), clocks);
  if (hasOutlived(b, a, clocks.b, clocks.a)) return mergeInto(withExpiryOf(a, b), b, clocks);
  if (hasOutlived(a, b, clocks.a, clocks.b)) return mergeInto(a, withExpiryOf(b, a), clocks);
  // Fast path: usually `b` descends from `a`, so the result is just `b`.
  if (!descends(clocks.a, clocks.b) && mergeInto(b, a, { a: clocks.b, b: clocks.a }) === b) return b;
  const merged = mergeInto(a, b, clocks);
  return merged === a ? a : orSame(b, merged, clocks.b);
}

/** Returns `state` itself if it equals `merged`, which must include it. `clock` must cover everything in `state`. */
function orSame(state: UnnamedLifetime, merged: UnnamedLifetime, clock: VectorClock): UnnamedLifetime {
  return mergeInto(state, merged, { a: clock, b: clock }, true);
}

/**
 * A reclaimed state removes nothing. The other state keeps its contents if it is a successor, or if the merged value expires later than
 * the reclaimed one did. Otherwise, the merged value has expired too, so the result is reclaimed.
 *
 * The result reads as it would have without reclaiming, except that the additions and removals that only `reclaimed` had are lost.
 */
function mergeReclaimed(reclaimed: UnnamedLifetime, other: UnnamedLifetime, clocks: Clocks): UnnamedLifetime {
  const refilled = { ...reclaimed, fields: refilledFields(reclaimed.fields, clocks.a, other.fields) };
  const merged = mergeAlike(other, refilled, { a: clocks.b, b: clocks.a });
  const isSuccessor = descends(clocks.b, clocks.a) && !descends(clocks.a, clocks.b);
  if (isSuccessor || (merged.expiry.expiresAt ?? never) > (reclaimed.expiry.expiresAt ?? never)) {
    // The marker must become obsolete, or a merge with a deletion could look reclaimed.
    return merged.changedAt > reclaimed.changedAt ? merged : { ...merged, changedAt: merged.changedAt + 1 };
  }
  const clock = joinClocks(clocks.a, clocks.b);
  return orSame(reclaimed, { ...merged, fields: reclaimedFields(merged, clock) }, clock);
}

/** The caller must have confirmed with the other replicas that an expired state has really expired (see `mustRead`). */
export function updateUnnamed(
  state: UnnamedLifetime | undefined,
  update: Update,
  write: Write,
  nowMicros: number,
): UnnamedLifetime {
  const { dot, writtenAt } = write;
  const { changes, setsExpiry, expiresAt } = update;
  const before = state ?? emptyState;
  const lives = isLiveState(before, nowMicros);
  const start = lives ? before.fields : clearFields(before.fields, [], () => true);
  const isFirst = state === undefined && !setsExpiry;
  const setAt = isFirst ? nowMicros : Math.max(writtenAt, (state?.expiry.setAt ?? -1) + 1);
  const rowStart = rowStartOf(start, dot);
  const writing = rowStart === 0n ? write : { ...write, rowStart };
  // An update that adds nothing creates no value, and leaves the expiry of a new lifetime to the next update.
  const isEmpty = !setsExpiry && changes.every(addsNothing);
  const keepsExpiry = !setsExpiry && state !== undefined && (isEmpty || (lives && !hasEndedLifetime(state)));
  const applied = isEmpty && !lives ? [] : changes;
  const next: UnnamedLifetime = {
    fields: changeFields(start, applied, writing),
    changedAt: writtenAt,
    expiry: keepsExpiry ? before.expiry : { isFirst, setAt, expiresAt },
    updates: withLatest(before.updates, update, write),
  };
  if (!lives || next.fields.some(exists)) return next;
  // Removing the last field deletes the value.
  return { ...next, ...endLifetime(next, { actor: dot, seenAt: before.changedAt, nowMicros }) };
}

/** Removes the changes that the client has seen. With `ending`, it also ends the lifetime of their value (see ended-lifetime.ts). */
export function deleteUnnamed(
  state: UnnamedLifetime,
  hasSeen: HasSeen,
  writtenAt: number,
  ending: Ending | undefined,
): UnnamedLifetime {
  const changedAt = Math.max(state.changedAt, writtenAt);
  const deleted = { ...state, fields: clearFields(state.fields, [], hasSeen), changedAt };
  if (ending === undefined || deleted.fields === state.fields || !isLiveState(state, ending.nowMicros))
    return deleted;
  const seenAt = Math.min(ending.seenAt, state.changedAt);
  // An expiry that was set after the client's read belongs to the changes that remain.
  if (state.expiry.setAt > seenAt && deleted.fields.some(exists)) return deleted;
  return { ...deleted, ...endLifetime(deleted, { ...ending, seenAt }) };
}

/**
 * Returns true if the key was recreated after its old state, the first argument, had expired or been deleted.
 * This applies only if the replica that created `recreated` had never seen the old state. The old expiry must
 * not apply to the new value. If several replicas recreate the key, the merge order may decide what survives,
 * but the replicas still converge.
 */
function hasEndedBefore(
  state: UnnamedLifetime,
  recreated: UnnamedLifetime,
  clock: VectorClock,
  nextClock: VectorClock,
): boolean {
  const { expiry } = state;
  const next = recreated.expiry;
  if (next.expiresAt === expiry.expiresAt) return false;
  // The new value has been touched, deleted or started over while the replica with the old state was unreachable.
  if (!next.isFirst) return hasExpiredBefore(state, next) && areUnrelated(clock, nextClock);
  const isSetLater = (expiry.isFirst ? next.setAt : createdAt(recreated)) > expiry.setAt;
  // A deletion has only a hybrid timestamp, which can't be compared with `setAt`. Use the vector clocks
  // instead to check that the deleted state hasn't seen the recreated one.
  if (!isUndeleted(state)) return isSetLater && !descends(clock, nextClock);
  if (expiry.expiresAt === undefined || expiry.expiresAt > next.setAt) return false;
  // The timestamp of a touch may be in the future. Even so, the touch must not apply to a value that shares
  // no history with the touched state.
  return isSetLater || (!expiry.isFirst && areUnrelated(clock, nextClock));
}

/** A touch through a node whose clock is ahead by less than this can't make a live state look expired. */
const skewMicrosMax = 60 * 60 * 1_000_000;

/**
 * Returns true if the state had expired long before `next` was set, as it has if other replicas have collected it. A hybrid timestamp
 * outside of its state's lifetime comes from a clock that is ahead, so it proves nothing.
 */
function hasExpiredBefore(state: UnnamedLifetime, next: StateExpiry): boolean {
  const end = state.expiry.expiresAt;
  if (end === undefined || end + skewMicrosMax > next.setAt || state.changedAt >= end) return false;
  return next.setAt < (next.expiresAt ?? never) && isUndeleted(state);
}

/**
 * Returns true if `created` was created independently of `other`, and was still being changed after `other` had expired. This
 * happens in a region that is cut off. The expiry of `other` would normally win, and would erase those changes.
 */
function hasOutlived(
  created: UnnamedLifetime,
  other: UnnamedLifetime,
  clock: VectorClock,
  otherClock: VectorClock,
): boolean {
  const { changedAt, expiry } = created;
  const end = other.expiry.expiresAt;
  if (!expiry.isFirst || end === undefined || changedAt < end) return false;
  // A timestamp outside of the state's own lifetime comes from a hybrid clock that is ahead, so it proves nothing.
  const isPlausible = createdAt(created) < end && changedAt < (expiry.expiresAt ?? never);
  return isPlausible && areUnrelated(otherClock, clock);
}

/** Gives `state` the expiry of `other`. The result wins over both expiries, but loses to any later touch. */
function withExpiryOf(state: UnnamedLifetime, { expiry: { expiresAt } }: UnnamedLifetime): UnnamedLifetime {
  return { ...state, expiry: { isFirst: false, setAt: state.expiry.setAt + 1, expiresAt } };
}

/** Returns true if `clock` covers none of the writes in `other`. */
function areUnrelated(clock: VectorClock, other: VectorClock): boolean {
  return other.every((actor) => counterOf(clock, actor) === 0);
}

/**
 * Returns the creation time of a state that still has its initial expiry. The time is on the hybrid clock, so
 * it can be compared with the time of a touch. If the state doesn't remember its first update, the wall-clock
 * time serves as a lower bound.
 */
function createdAt({ expiry, updates: [oldest] }: UnnamedLifetime): number {
  return oldest?.counter === 1 ? Math.max(expiry.setAt, oldest.writtenAt) : expiry.setAt;
}

/**
 * Clears the old `state` of a key that another replica has recreated, and applies the recreated key's expiry. `known` is the vector
 * clock of the replica that recreated the key.
 */
function endedBefore(
  state: UnnamedLifetime,
  recreated: UnnamedLifetime,
  known: VectorClock,
): UnnamedLifetime {
  const { expiresAt } = recreated.expiry;
  const setAt = Math.max(createdAt(recreated), state.expiry.setAt + 1);
  // A key can't expire before it is created, so this `setAt` came from a hybrid clock that was ahead. The old
  // state may still be live, so keep its fields.
  if (expiresAt !== undefined && expiresAt <= recreated.expiry.setAt && isUndeleted(state)) {
    const later = Math.max(expiresAt, state.expiry.expiresAt ?? 0);
    return { ...state, expiry: { isFirst: false, setAt, expiresAt: later } };
  }
  const fields = clearEndedFields(state.fields, recreated.fields, (dot) => covers(known, dot));
  return { ...state, fields, expiry: { isFirst: false, setAt, expiresAt } };
}

/** Returns `a` itself if `b` adds nothing. If `b` already `isMerged` with `a`, it has no rows left that `a` has dropped. */
function mergeInto(
  a: UnnamedLifetime,
  b: UnnamedLifetime,
  clocks: Clocks,
  isMerged = false,
): UnnamedLifetime {
  const fields = mergeOpenFields(a.fields, b.fields, clocks, isMerged);
  const changedAt = Math.max(a.changedAt, b.changedAt);
  const expiry = laterExpiry(a.expiry, b.expiry);
  const updates = latestUpdates(a.updates, b.updates);
  const isSame =
    fields === a.fields && changedAt === a.changedAt && expiry === a.expiry && updates === a.updates;
  return isSame ? a : { fields, changedAt, expiry, updates };
}
