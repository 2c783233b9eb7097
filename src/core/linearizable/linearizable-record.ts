/** A key's single value or tombstone. Records are never merged: version numbers are unique, and the higher one wins. */

import { type Actor, type Dot, emptyClock, type VectorClock } from '../causality/clocks.ts';
import type { CausalContext } from '../causality/record.ts';
import { revisionReplica } from '../identity.ts';
import { noRequests } from './applied-requests.ts';

export interface LinearizableRecord {
  /** The version number (see `stamp.ts`), or 0 if the key has no record. */
  readonly stamp: number;
  /**
   * The version number of the last client write. It increases with every write, even across deletions. When the leader rewrites a
   * record unchanged, the record gets a new version number and keeps its revision.
   */
  readonly revision: number;
  /** Microseconds since the Unix epoch, on the leader's clock. */
  readonly writtenAt: number;
  /**
   * The expiration time on the same clock as `writtenAt`, or undefined if there is no TTL. See `expiry.ts` for how it is used. From storage
   * format 16 on, a tombstone has one if its value has expired.
   */
  readonly expiresAt: number | undefined;
  /** The most recently applied requests. See `applied-requests.ts`. */
  readonly requests: Uint8Array;
  /** Requests up to this version number may have been evicted from `requests`. */
  readonly forgotten: number;
  /** The opaque encoded value, or `undefined` for a tombstone. */
  readonly value: Uint8Array | undefined;
  /** The lease that the value is attached to. An attached value has no expiration time of its own. */
  readonly lease?: Lease | undefined;
  /** Set while a transaction has locked the key. The other fields then describe the state before that transaction. */
  readonly intent?: Intent | undefined;
  /** The encoded history of the key. See `record-history.ts`. */
  readonly history?: Uint8Array | undefined;
}

/** See `linearizable/core/lease.ts`. */
export interface Lease {
  readonly recordKey: Uint8Array;
  readonly revision: number;
}

/** One try at locking and committing a transaction. */
export interface Attempt {
  readonly id: number;
  /** The number of the status record that decides the attempt's outcome. */
  readonly slot: number;
  /** The attempt can commit only while the status record has this sequence number. */
  readonly base: number;
  /** When the transaction arrived, on its coordinator's wall clock. This field and `restarts` affect only who waits for whom. */
  readonly startedAt: number;
  /** The number of earlier attempts in the same call. */
  readonly restarts: number;
}

export type StagedValue = Pick<LinearizableRecord, 'value' | 'writtenAt' | 'expiresAt' | 'lease' | 'history'>;

/** See `linearizable/core/intent.ts`. */
export interface Intent {
  readonly attempt: Attempt;
  /** The version number of the write that locked the key. It becomes the revision of the staged value. */
  readonly stamp: number;
  /** Undefined if a check has failed or the mutation was rejected. A stored intent may also lock a key that was only checked or read. */
  readonly staged: StagedValue | undefined;
}

/**
 * Returns the state of a key without a record. `floor` is the partition's revision floor: the highest revision of any tombstone
 * that was collected there. That tombstone may have belonged to this key, so the key must never report a lower revision.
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

/** Returns true if the key's state depends on a status record or a lease key, which only the key's leader may consult. */
export function dependsOnOtherKey({ intent, lease }: LinearizableRecord): boolean {
  return intent !== undefined || lease !== undefined;
}

/** Revisions are represented as dots of this single writer, so that clients and tools can use one context format for all keys. */
export const linearizableWriter: Actor = { replica: revisionReplica, epoch: 1 };

/** Returns `undefined` for a key that was never written. */
export function dotOfRevision(revision: number): Dot | undefined {
  const { replica, epoch } = linearizableWriter;
  return revision === 0 ? undefined : { replica, epoch, counter: revision };
}

export function clockOfRevision(revision: number): VectorClock {
  const dot = dotOfRevision(revision);
  return dot === undefined ? emptyClock : [dot];
}

export function contextOfRevision(revision: number): CausalContext {
  return { clock: clockOfRevision(revision), dots: [], writtenAt: 0 };
}

/**
 * Returns the revision in a context, or -1 if the context is not from a linearizable key. Such a context can only come from a
 * deleted bucket that had the same name.
 */
export function revisionOfContext({ clock, dots }: CausalContext): number {
  const [first, ...others] = [...clock, ...dots];
  if (first === undefined) return 0;
  const isOwn = first.replica === linearizableWriter.replica && first.epoch === linearizableWriter.epoch;
  return isOwn && others.length === 0 ? first.counter : -1;
}
