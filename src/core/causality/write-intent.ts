/** What a client asks the coordinating replica to write, what that replica knows, and what it can decide. */

import type { Change, Fields } from '../crdt/fields.ts';
import type { TypedState, Update } from '../crdt/typed-state.ts';
import type { Authorship } from '../history/add-entry.ts';
import type { HistorySettings } from '../history/history-limits.ts';
import type { BlindWrite, Bucket } from '../layout/bucket.ts';
import type { Dot, OwnReplica, VectorClock } from './clocks.ts';
import type { CausalContext, Version, VersionedRecord } from './record.ts';
import type { FoundAttempt, KeyRequests } from './request-memory.ts';

export type Causality =
  | { readonly kind: 'context'; readonly context: CausalContext }
  | { readonly kind: 'blind'; readonly mode: BlindWrite };

/**
 * `keep` takes the expiry of the key's value (kept-expiry.ts), and its `micros` come from the bucket's default TTL. `mayBeKept`
 * marks a time that the writer may have copied from its read. Such a time doesn't undo a touch that has extended the value since.
 */
export type Expiry =
  | { readonly kind: 'at'; readonly micros: number; readonly mayBeKept?: boolean }
  | { readonly kind: 'never' }
  | { readonly kind: 'keep'; readonly micros?: number | undefined };

/** A put or delete. */
export interface WriteIntent extends Authorship {
  readonly kind: 'write';
  /** The encoded value, or undefined for a delete. */
  readonly value: Uint8Array | undefined;
  readonly causality: Causality;
  readonly expiry: Expiry;
  /** Takes the latest expiry among the key's values, seen or not. `expiry` applies only if there are none. */
  readonly inheritsExpiry?: boolean | undefined;
  readonly requestId: Uint8Array | undefined;
  /** See `Version.expirySum`. Set only if the write has a request ID. */
  readonly expirySum?: number | undefined;
  /** True if the request is marked as a retry, and false if it has no ID or is marked as a first attempt. */
  readonly isRetry?: boolean | undefined;
  /** In a last-write-wins bucket, backdates the write to just after the context's timestamp, so that any newer write wins. */
  readonly keepsLater?: boolean;
  /** The upper bound on the version's timestamp. See `start-window.ts`. */
  readonly startByMicros?: number | undefined;
  /** True if the response includes the state that the write replaces. */
  readonly returnsPrevious?: boolean | undefined;
}

/** One update in a batched record write. */
export interface AppliedUpdate {
  readonly dot: Dot;
  readonly context: CausalContext;
  /** The state right after this update. */
  readonly state: TypedState | undefined;
}

export interface AppliedWrite {
  readonly kind: 'write';
  readonly record: VersionedRecord;
  readonly dot: Dot;
  /** Covers this write and the versions that it superseded, but not siblings that the writer never read. */
  readonly context: CausalContext;
  /**
   * The results of this update and `UpdateIntent.others`, in order. An entry is undefined if that update couldn't be batched and
   * must be applied separately.
   */
  readonly made?: readonly (AppliedUpdate | undefined)[];
  /**
   * True if the write only removes data from a CRDT. Such a write is exempt from the record size limit, even if the metadata that
   * it adds makes the record larger.
   */
  readonly isRemoval?: boolean;
}

export type WriteDecision =
  | AppliedWrite
  /** A retry of a known request. Nothing is written, but the record is replicated again to meet the retry's consistency level. */
  | {
      readonly kind: 'replayed';
      readonly record: VersionedRecord;
      readonly dot: Dot;
      readonly context: CausalContext;
    }
  | {
      readonly kind: 'rejected';
      readonly why:
        | 'key-exists'
        | 'too-many-siblings'
        | 'conflict'
        | 'type-mismatch'
        | 'too-many-members'
        | 'request-id-reused'
        | 'late'
        | 'time-in-doubt'
        /** The write depends on records that this replica doesn't have. See read-first.ts. */
        | 'must-read';
    };

export interface WriteRules {
  readonly bucket: Pick<Bucket, 'conflictPolicy' | 'siblingsMax'> & HistorySettings;
  /** A history gets only the room that this limit leaves. */
  readonly recordBytesMax?: number;
  /** The dot of the write's first version, if this is its second. See restamped-write.ts. */
  readonly first?: Dot;
  /** The request ID of a rewind. Only its last version has the ID, but the history must treat all of them as one write. */
  readonly callId?: Uint8Array | undefined;
  readonly own: OwnReplica;
  readonly nowMicros: number;
  /** True if no majority backs `nowMicros`. See `ClusterTime`. */
  readonly isTimeInDoubt?: boolean;
  /** True if every member reads storage format 16. See `ClusterVersion.isUpgraded`. */
  readonly isUpgraded?: boolean;
  readonly requests?: KeyRequests | undefined;
  /**
   * What the local record includes of the key's other replicas. The default is `asked`.
   * - `unread`: nothing, but the write can still read them.
   * - `unreachable`: nothing, because this node is a fallback node.
   * - `asked`: the records of those that responded.
   * - `quorum`: the records of a quorum.
   */
  readonly peers?: 'unread' | 'unreachable' | 'asked' | 'quorum' | undefined;
  /** True if the write's level requires a majority, and this replica alone isn't one. */
  readonly needsMajority?: boolean;
  /** An earlier attempt at this request, reported by another replica. */
  readonly attempt?: FoundAttempt | undefined;
  /** True if the local record was deleted or expired more than a grace period ago, and every replica has received it. */
  readonly isSettled?: boolean;
  /** See `HybridClock.tick`. Called at most once, and only for a write that is accepted or late. */
  tick(after: number): number;
}

export interface UpdateIntent extends Update {
  readonly kind: 'update';
  /**
   * The changes that the client has seen. A removal affects only those changes. Without a context, a removal affects every change
   * that a quorum read finds.
   */
  readonly context: CausalContext | undefined;
  /** True if the request may have been sent before. */
  readonly isRetry: boolean;
  /** Also true for an unmarked update that may be a retry. See `mayBeRetry`. */
  readonly mayBeRetry?: boolean | undefined;
  /** The start deadline of a first attempt. Its client sends no other attempt before this hybrid time. */
  readonly aloneUntilMicros?: number | undefined;
  /** See `RequestSum.otherBody`. */
  readonly otherFingerprint?: number | undefined;
  /** Further updates to batch into the same record write where possible. All of them satisfy `canJoin`. */
  readonly others?: readonly UpdateIntent[] | undefined;
}

export interface UpdateRules extends WriteRules {
  /** The maximum total number of members and fields in a value. */
  readonly membersMax: number;
}

/** A touch of a plain value. */
export interface TouchIntent extends Pick<WriteIntent, 'requestId' | 'startByMicros'> {
  readonly kind: 'touch';
  /** The context of the touch's own quorum read. */
  readonly context: CausalContext;
  /** The caller's context, which must cover the value. Without it, the touch applies to any value. */
  readonly condition: CausalContext | undefined;
  readonly expiresAt: number | undefined;
  readonly expirySum: number;
}

/** `changes` create the saved CRDT, and `versions` are the saved siblings. At most one of the two lists has entries. */
export interface RewindIntent extends Omit<UpdateIntent, 'kind' | 'others'>, Pick<Authorship, 'author'> {
  readonly kind: 'rewind';
  readonly context: CausalContext;
  readonly versions: readonly Pick<Version, 'value' | 'expiresAt'>[];
  readonly history: History;
  /** The values of the counters that the writer has read. */
  readonly counts: readonly Change[];
  readonly ifAbsent: boolean;
  readonly nowMicros: number;
  /** The replica checks the result against all limits, and then discards it. */
  readonly isDryRun: boolean;
}

/** What a record needs in order to supersede a saved one. */
export interface History {
  readonly clock: VectorClock;
  /** The saved counters, marked as removed. A merge compares their rows, and ignores the clock. */
  readonly counters: Fields;
}

export type ClientIntent = WriteIntent | TouchIntent | UpdateIntent | RewindIntent;

/** Returns true if the write may change a CRDT by an amount, so that applying it twice would give a wrong result. */
export function isUpdate(intent: ClientIntent): intent is UpdateIntent | RewindIntent {
  return intent.kind === 'update' || intent.kind === 'rewind';
}
