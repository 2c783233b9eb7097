/**
 * The voting side of Paxos: how an owner of a key answers a leader. One promise covers all keys of a partition, but each key's
 * record is agreed on separately (as in Bizur: Hoch, Ben-Yehuda, Sagi, Vigoder, 2017). So there is no log, and a write takes one
 * round trip.
 *
 * The caller must look at what the owner holds and decide here in one step, and must count writes that are still on their way to
 * the disk. It answers only when everything is on stable storage.
 */

import { type PartitionPromise, withFloor, withRound } from './partition-promise.ts';
import { roundOf } from './stamp.ts';

export type HeldRecord =
  | { readonly kind: 'found'; readonly stamp: number }
  | { readonly kind: 'absent' }
  /** The record failed its checksum. `damage` names this one event for ever, and is not 0. */
  | { readonly kind: 'damaged'; readonly damage: number };

export type OwnerCall =
  /** Asks what the owner holds. `round`: the leader's round, or 0 for a reader. */
  | { readonly kind: 'read'; readonly round: number }
  /**
   * A leader writes a record with this stamp, which belongs to its round. `mends`: the damage that it knew of before it wrote the
   * record, or 0.
   */
  | { readonly kind: 'write'; readonly stamp: number; readonly mends: number }
  /**
   * Another owner sends a copy of a record that it holds. This is a late write of the leader that wrote the record, so a promise
   * forbids it like any other write. The copy itself promises nothing, because older records of other keys may still have to be
   * copied. `roundsFrom`: no leader of the rounds up to this one is left (see `roundsFromOf`), so promises made to them forbid
   * nothing. Otherwise copies that a cluster has lost could never be made again.
   */
  | { readonly kind: 'copy'; readonly stamp: number; readonly roundsFrom: number }
  /** Tells the owner to forget a deletion that all owners have shown. */
  | {
      readonly kind: 'remove';
      readonly round: number;
      readonly stamp: number;
      readonly revision: number;
    }
  /** Tells the floor of the partition to new owners. */
  | { readonly kind: 'raise-floor'; readonly round: number; readonly floor: number };

export type OwnerResponse =
  /** The owner has promised `round`, or holds a record of it, and it is greater than the round of the call. */
  | { readonly kind: 'refused'; readonly round: number }
  /** The owner cannot say what it held of this key. It still votes for rounds. */
  | { readonly kind: 'damaged'; readonly damage: number }
  /** To a read. The caller adds what is held. */
  | { readonly kind: 'shown' }
  | { readonly kind: 'done' };

export interface OwnerDecision {
  readonly response: OwnerResponse;
  /** The same object as before where it has not changed. Stored no later than `change`. */
  readonly promise: PartitionPromise;
  /** What becomes of the key's record: that of the call takes its place, or it goes. */
  readonly change: 'store' | 'remove' | undefined;
}

const shown: OwnerResponse = { kind: 'shown' };
const done: OwnerResponse = { kind: 'done' };

export function handleCall(before: PartitionPromise, held: HeldRecord, call: OwnerCall): OwnerDecision {
  const isCopy = call.kind === 'copy';
  const round = isCopy || call.kind === 'write' ? roundOf(call.stamp) : call.round;
  const isReader = call.kind === 'read' && round === 0;
  const least = leastRound(before, held, call);
  if (round < least && !isReader)
    return { response: { kind: 'refused', round: least }, promise: before, change: undefined };
  const promise = isCopy ? before : withRound(before, round);
  // The sender may know less than what was lost, unless it wrote the record after it had heard of the damage.
  if (held.kind === 'damaged' && !(call.kind === 'write' && call.mends === held.damage))
    return { response: held, promise, change: undefined };
  switch (call.kind) {
    case 'read':
      return { response: shown, promise, change: undefined };
    case 'write':
    case 'copy': {
      const isNewer = held.kind !== 'found' || call.stamp > held.stamp;
      return { response: done, promise, change: isNewer ? 'store' : undefined };
    }
    case 'remove': {
      const isHeld = held.kind === 'found' && held.stamp === call.stamp;
      if (!isHeld) return { response: done, promise, change: undefined };
      return { response: done, promise: withFloor(promise, call.revision), change: 'remove' };
    }
    case 'raise-floor':
      return { response: done, promise: withFloor(promise, call.floor), change: undefined };
  }
}

/** The smallest round whose calls the owner accepts. */
function leastRound({ round }: PartitionPromise, held: HeldRecord, call: OwnerCall): number {
  if (call.kind === 'copy') return round > call.roundsFrom ? round : 0;
  // A copied record may be of a later round than the promised one. The leader of that round has replaced all leaders before it.
  return held.kind === 'found' ? Math.max(round, roundOf(held.stamp)) : round;
}
