/**
 * How a leader learns the state of a key, changes it, and makes sure that a majority of the replicas holds it.
 *
 * A leader's work is written as generators, which yield requests to the replicas and resume with the responses. They wait for nothing
 * else, so the code between two `yield`s runs without interruption. Both the server and the model (`test/model/consensus`) run them.
 */

import type { Leadership, LedKey } from './leadership.ts';
import { absentSince, type LinearizableRecord } from './linearizable-record.ts';
import { allOwners, isMajority, meetsMajorities, type OwnerGroups } from './owner-groups.ts';

/** Told to all owners at once, this node's own store first. */
export type OwnersCall =
  /** What do you hold of the key? */
  | { readonly kind: 'read' }
  /** Have you promised a greater round? */
  | { readonly kind: 'confirm' }
  /** What do all of you hold? */
  | { readonly kind: 'compare' }
  | {
      readonly kind: 'write';
      readonly record: LinearizableRecord;
      /** The damage that an owner had told before the record was written. */
      readonly mends: ReportedCorruption | undefined;
    }
  /** Forget this deletion. */
  | { readonly kind: 'remove'; readonly record: LinearizableRecord }
  | { readonly kind: 'raise-floor'; readonly floor: number }
  /** Asks nobody, and waits until a write of the key with this stamp or a greater one has ended. */
  | { readonly kind: 'wait'; readonly stamp: number };

/** See `HeldRecord`. */
export interface ReportedCorruption {
  readonly owner: number;
  readonly damage: number;
}

/**
 * Goes on with what the owners have shown as soon as `hasEnough` says so; that is nothing unless they were asked for it. Goes on
 * with `undefined` if that takes too long, or if the leader's round has ended meanwhile.
 */
export type Asking<Result> = Generator<OwnersCall, Result, readonly ShownState[] | undefined>;

/**
 * Whether there are enough answers. `has`: whether an owner has done what it was asked. For `confirm`, an owner with a damaged
 * record counts as well.
 */
export function hasEnough(
  kind: Exclude<OwnersCall['kind'], 'wait'>,
  groups: OwnerGroups,
  has: (owner: number) => boolean,
): boolean {
  switch (kind) {
    case 'read':
    case 'confirm':
      return meetsMajorities(groups, has);
    case 'write':
    case 'raise-floor':
      return isMajority(groups, has);
    case 'compare':
    case 'remove':
      return allOwners(groups).every(has);
  }
}

/** What one owner shows. */
export interface ShownState {
  readonly owner: number;
  /** Of its record. 0: it has none. */
  readonly stamp: number;
  /** Of the partition: see `absentSince`. */
  readonly floor: number;
  /** `undefined`: there is none, or only its stamp was asked for. */
  readonly record: LinearizableRecord | undefined;
}

export interface NewestState {
  /** The greatest stamp that was shown. */
  readonly stamp: number;
  readonly floor: number;
  /** Whether a majority holds the record with that stamp. Then it is the key's state, and any node may answer with it. */
  readonly isLinearizable: boolean;
}

export function newestOf(groups: OwnerGroups, shown: readonly ShownState[]): NewestState {
  let stamp = 0;
  for (const state of shown) if (state.stamp > stamp) stamp = state.stamp;
  const holds = (owner: number): boolean =>
    shown.some((state) => state.owner === owner && state.stamp === stamp);
  return { stamp, floor: floorOf(shown), isLinearizable: isMajority(groups, holds) };
}

/** The state with this stamp. `undefined`: nobody has shown more than its stamp. */
export function stateOf(
  { stamp, floor }: Pick<NewestState, 'stamp' | 'floor'>,
  shown: readonly ShownState[],
): LinearizableRecord | undefined {
  if (stamp === 0) return absentSince(floor);
  return shown.find((state) => state.stamp === stamp && state.record !== undefined)?.record;
}

/** The greatest floor that was shown. */
export function floorOf(shown: readonly ShownState[]): number {
  let greatest = 0;
  for (const { floor } of shown) if (floor > greatest) greatest = floor;
  return greatest;
}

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
