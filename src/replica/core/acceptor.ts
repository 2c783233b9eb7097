/**
 * The Paxos acceptor. One promise covers all keys of a partition, but each key's record is replicated separately, as in Bizur
 * (Hoch, Ben-Yehuda, Sagi, Vigoder, 2017). There is no log, and a write takes one round trip.
 *
 * The caller must read the acceptor's state and decide in one synchronous step, and must include writes that are still queued for
 * the disk. It may respond only after everything is on stable storage.
 */

import { roundOf } from '../../core/cluster-map/stamp.ts';
import { type PartitionPromise, withFloor, withRound } from '../../core/linearizable/partition-promise.ts';

export type HeldRecord =
  | { readonly kind: 'found'; readonly stamp: number }
  | { readonly kind: 'absent' }
  /** The record failed its checksum. `corruptionId` is a unique, nonzero ID for this instance of corruption. */
  | { readonly kind: 'corrupt'; readonly corruptionId: number };

export type AcceptorCall =
  /** Reads the acceptor's record. `round` is the leader's ballot, or 0 for a leaderless read. */
  | { readonly kind: 'read'; readonly round: number }
  /**
   * A write from the leader. `stamp` is a version number from the leader's ballot. `mends` is the ID of the corrupt record
   * that the write replaces, or 0 if there is none. The leader must have received that ID before it created the new record.
   */
  | { readonly kind: 'write'; readonly stamp: number; readonly mends: number }
  /**
   * A copy of another acceptor's record. The acceptor treats the copy as a delayed write from the leader that wrote the record, so
   * it rejects the copy if it has promised a higher ballot. Accepting a copy doesn't raise the promise, because that would block
   * copies of other keys that were written in lower ballots.
   *
   * A promise for a ballot up to `roundsFrom` doesn't block copies, because no leader can still use that ballot (see
   * `roundsFromOf`). Without this exception, the cluster could never replace lost replicas of a record.
   */
  | { readonly kind: 'copy'; readonly stamp: number; readonly roundsFrom: number }
  /** Removes a tombstone after all acceptors have reported that they hold it. */
  | {
      readonly kind: 'remove';
      readonly round: number;
      readonly stamp: number;
      readonly revision: number;
    }
  /** Passes the partition's revision floor to new acceptors. */
  | { readonly kind: 'raise-floor'; readonly round: number; readonly floor: number };

export type AcceptorResponse =
  /**
   * The call's ballot is lower than `round`. The acceptor has promised `round`, or it holds a record from
   * that ballot.
   */
  | { readonly kind: 'rejected'; readonly round: number }
  /** The acceptor's record of this key is corrupt. The acceptor still votes in elections. */
  | { readonly kind: 'corrupt'; readonly corruptionId: number }
  /** The response to a read. The caller adds the record. */
  | { readonly kind: 'shown' }
  | { readonly kind: 'done' };

export interface AcceptorDecision {
  readonly response: AcceptorResponse;
  /** The promise after the call, or the same object if unchanged. It must be persisted before or together with `change`. */
  readonly promise: PartitionPromise;
  /** Whether to replace the key's record with the call's record, or to remove it. */
  readonly change: 'store' | 'remove' | undefined;
}

const shown: AcceptorResponse = { kind: 'shown' };
const done: AcceptorResponse = { kind: 'done' };

export function handleCall(before: PartitionPromise, held: HeldRecord, call: AcceptorCall): AcceptorDecision {
  const isCopy = call.kind === 'copy';
  const round = isCopy || call.kind === 'write' ? roundOf(call.stamp) : call.round;
  const isReader = call.kind === 'read' && round === 0;
  const least = leastRound(before, held, call);
  if (round < least && !isReader)
    return { response: { kind: 'rejected', round: least }, promise: before, change: undefined };
  const promise = isCopy ? before : withRound(before, round);
  // Only a repair for this specific corruption may overwrite a corrupt record. Any other write could carry older data.
  if (held.kind === 'corrupt' && !(call.kind === 'write' && call.mends === held.corruptionId))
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

/** Returns the lowest ballot that the acceptor accepts for this call. */
function leastRound({ round }: PartitionPromise, held: HeldRecord, call: AcceptorCall): number {
  if (call.kind === 'copy') return round > call.roundsFrom ? round : 0;
  // A copied record may come from a higher ballot than the promised one. That proves that a newer leader exists, so use the
  // record's ballot as the minimum.
  return held.kind === 'found' ? Math.max(round, roundOf(held.stamp)) : round;
}
