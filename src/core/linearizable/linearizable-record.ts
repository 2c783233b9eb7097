/**
 * The record of a linearizable key: its only value, or its deletion. Records are never merged: the one with the greater stamp is
 * newer, and no two records ever have the same stamp.
 */

import { type Actor, type Dot, emptyClock, type VectorClock } from '../causality/clocks.ts';
import type { CausalContext } from '../causality/record.ts';
import { revisionReplica } from '../identity.ts';
import { noRequests } from './applied-requests.ts';

export interface LinearizableRecord {
  /** See `stamp.ts`. 0: the key has no record. */
  readonly stamp: number;
  /**
   * The stamp of the last write by a client. It grows with every write, also after deletions. A record that is written again
   * unchanged gets a new stamp and keeps its revision.
   */
  readonly revision: number;
  /** Microseconds since 1970, by the leader's clock. */
  readonly writtenAt: number;
  /** Microseconds since 1970, by the same clock. `undefined`: never. `expiry.ts` decides when the value expires. */
  readonly expiresAt: number | undefined;
  /** The last requests that were applied to the key: see `applied-requests.ts`. */
  readonly requests: Uint8Array;
  /** Requests that were applied under stamps up to this one may have been forgotten. */
  readonly forgotten: number;
  /** The value as the shell encoded it, opaque here. `undefined`: the key was deleted. */
  readonly value: Uint8Array | undefined;
}

/**
 * The state of a key without a record. `floor`: the greatest revision of all deletions that were collected in its partition. One
 * of them may have been of this key, so the key must not show a smaller revision again.
 */
export function absentSince(floor: number): LinearizableRecord {
  return {
    stamp: 0,
    revision: floor,
    writtenAt: 0,
    expiresAt: undefined,
    requests: noRequests,
    forgotten: floor,
    value: undefined,
  };
}

/** Revisions appear as the dots of this one writer, so clients and tools use the same contexts for all keys. */
export const linearizableWriter: Actor = { replica: revisionReplica, epoch: 1 };

/** `undefined` for a key that was never written. */
export function dotOfRevision(revision: number): Dot | undefined {
  const { replica, epoch } = linearizableWriter;
  return revision === 0 ? undefined : { replica, epoch, counter: revision };
}

export function clockOfRevision(revision: number): VectorClock {
  const dot = dotOfRevision(revision);
  return dot === undefined ? emptyClock : [dot];
}

/** "I have seen the key in this revision." */
export function contextOfRevision(revision: number): CausalContext {
  return { clock: clockOfRevision(revision), dots: [], writtenAt: 0 };
}

/**
 * -1 for a context that no linearizable key can have given. It comes from an earlier bucket with the same name that was of
 * another kind.
 */
export function revisionOfContext({ clock, dots }: CausalContext): number {
  const [first, ...others] = [...clock, ...dots];
  if (first === undefined) return 0;
  const isOwn = first.replica === linearizableWriter.replica && first.epoch === linearizableWriter.epoch;
  return isOwn && others.length === 0 ? first.counter : -1;
}
