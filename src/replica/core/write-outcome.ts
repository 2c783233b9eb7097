/**
 * The possible results of a write on the node that creates the new version. That node is a replica or a
 * fallback node.
 */

import type { Dot } from '../../core/causality/clocks.ts';
import { type CausalContext, siblingsOf, type VersionedRecord } from '../../core/causality/record.ts';
import type { FoundAttempt } from '../../core/causality/request-memory.ts';
import type { AppliedWrite, WriteDecision } from '../../core/causality/write-intent.ts';
import type { Failure } from '../../core/failure.ts';
import type { Bucket } from '../../core/layout/bucket.ts';

/** What a write has learned from the key's other replicas. */
export interface PeerRecords {
  /** See `WriteRules.peers`. Unset until the write has read. */
  readonly peers?: 'asked' | 'quorum' | undefined;
  /** The merge of their records, if it differs from the local one. */
  readonly found?: VersionedRecord | undefined;
  readonly attempt?: FoundAttempt | undefined;
  /** True if `attempt` has lost to a write that may have finished before it began. See `rankOfAttempt`. */
  readonly isAttemptOutranked?: boolean | undefined;
  /** How long the read took, if the write's timestamp must precede it. See `timestampBefore`. */
  readonly readMs?: number | undefined;
}

export interface CoordinateOptions extends PeerRecords {
  readonly sync: boolean;
  /** See `WriteRules.needsMajority`. */
  readonly needsMajority?: boolean;
  /** Treats a corrupt local record as absent. Allowed only after requesting the record from the other replicas. */
  readonly forgetCorrupt: boolean;
  /** See `WriteOperation.outranked`. */
  readonly outranked?: Dot | undefined;
}

/** A version that this node created and stored, either now or during an earlier attempt of the same request. */
export interface WrittenVersion extends Pick<AppliedWrite, 'made'> {
  readonly kind: 'written';
  readonly dot: Dot;
  /** The writer's context after the write. */
  readonly context: CausalContext;
  readonly record: VersionedRecord;
  /** The record that the write has found, including what it has read from other replicas. */
  readonly before?: VersionedRecord | undefined;
  /** The encoded record, as stored and replicated. */
  readonly bytes: Uint8Array;
  /** True if the request ID was already known, so nothing new was written. */
  readonly replayed: boolean;
  /** True if the record must not leave this node until it is stored. See held-writes.ts. */
  readonly isHeld?: boolean;
}

/** The write would violate a condition or limit. Nothing was stored. */
export interface RejectedWrite {
  readonly kind: 'rejected';
  readonly why:
    | Extract<WriteDecision, { readonly kind: 'rejected' }>['why']
    | 'record-too-large'
    | 'context-too-large'
    | 'bucket-full';
  /** This node's current record for the key. */
  readonly record: VersionedRecord | undefined;
}

/** The caller timed out while the write was queued. Nothing was stored. */
export interface AbandonedWrite {
  readonly kind: 'abandoned';
}

/** The local disk failed. */
export interface UnstoredWrite {
  readonly kind: 'storage-failed';
  /** True if the write may have reached the log, so it could reappear after a restart. */
  readonly begun: boolean;
  readonly error: { readonly code: string; readonly message: string };
}

/** The local record failed its checksum and must be repaired from peers first. Nothing was stored. */
export interface CorruptRecord {
  readonly kind: 'corrupt';
}

/** This node's hint storage is full. Nothing was stored. */
export interface HintsFull {
  readonly kind: 'full';
}

/** A result that must not be reported until `stored` resolves, because a crash could undo it before then. */
export interface Queued<Outcome> {
  readonly outcome: Outcome;
  /** Rejects if the disk fails. `undefined` if there is nothing to wait for. */
  readonly stored: Promise<void> | undefined;
}

export interface MergeOptions {
  readonly sync: boolean;
  readonly restoreCorrupt: boolean;
  readonly unread?: boolean;
  /** True if the record comes straight from the coordinator of a write. */
  readonly isWrite?: boolean;
  /** See `RecordChange.followsQuorum`. */
  readonly followsQuorum?: boolean | undefined;
  /** True if this replica is known to have no record for the key. */
  readonly isNew?: boolean;
  /** See `LinearizableRecords.ageOfValue`. */
  readonly ageMs?: number | undefined;
  readonly mapVersion?: number;
}

export type MergedRecord =
  | {
      readonly kind: 'merged';
      readonly changed: boolean;
      /** True if the change is fsynced before the response is sent. */
      readonly synced: boolean;
      /**
       * The merged record, returned so that the sender can drop obsolete versions. It is set only if the sender has already seen
       * every write that this replica has seen, but still holds a superseded version.
       */
      readonly withoutReplaced?: Uint8Array;
      /** Set if the bucket is last-write-wins, and this replica has kept a later version than the incoming one. */
      readonly isOutranked?: true;
    }
  /** Nothing was stored, because the local record is corrupt and the incoming record may lack some of the lost versions. */
  | { readonly kind: 'corrupt' };

export type KnownWrite =
  /** If the write is still pending, `stored` resolves when it is on disk. */
  | (FoundAttempt & { readonly kind: 'found'; readonly stored?: Promise<void> | undefined })
  /** With `hasGap`, the replica's history may lack an attempt of the last ten minutes. With `isImported`, every replica's may. */
  | { readonly kind: 'unseen'; readonly hasGap: boolean; readonly isImported?: true }
  /** The record is corrupt, so it is unknown whether the write was applied. */
  | { readonly kind: 'corrupt' };

export type CoordinatedWrite = WrittenVersion | RejectedWrite | UnstoredWrite | CorruptRecord;

/** The result of a write that is stored as hints. `hinted` is the number of target replicas. */
export type HintedWrite =
  | (WrittenVersion & { readonly hinted: number })
  | RejectedWrite
  | AbandonedWrite
  | UnstoredWrite
  | HintsFull;

/** Converts an unsuccessful write to the failure that the client sees. */
export function failureOfWrite(
  outcome: Exclude<CoordinatedWrite | HintedWrite, WrittenVersion>,
  bucket: Pick<Bucket, 'name' | 'siblingsMax'>,
): Failure {
  switch (outcome.kind) {
    case 'rejected':
      return failureOfRejection(outcome, bucket);
    case 'abandoned':
      return { kind: 'expired', outcome: 'not-applied' };
    case 'storage-failed': {
      const { begun, error } = outcome;
      return {
        kind: error.code === 'disk-full' ? 'disk-full' : 'storage-failed',
        outcome: begun ? 'unknown' : 'not-applied',
        problem: error.message,
      };
    }
    case 'corrupt': {
      const problem =
        "the key's record on this node is corrupt, and too few other replicas responded in time to restore it";
      return { kind: 'storage-failed', outcome: 'not-applied', problem };
    }
    case 'full': {
      const problem = 'this node has no room for more hints for unavailable replicas';
      return { kind: 'overloaded', retryAfterMs: 1_000, problem };
    }
  }
}

function failureOfRejection(
  { why, record }: RejectedWrite,
  bucket: Pick<Bucket, 'name' | 'siblingsMax'>,
): Failure {
  switch (why) {
    case 'key-exists':
      return { kind: why, record, problem: 'the key already exists, and the blind write mode is REJECT' };
    case 'conflict':
      return {
        kind: why,
        record,
        problem: 'the key has changed since the context was read',
        advice: record?.state && 'Read the key again, and retry with the new context',
      };
    case 'too-many-siblings': {
      const siblings = siblingsOf(record);
      const problem = `the key has ${siblings} siblings and the bucket's limit is ${bucket.siblingsMax}; merge them and put the result with the context`;
      return { kind: why, record, problem };
    }
    case 'type-mismatch': {
      const isTyped = record?.state !== undefined && record.versions.length === 0;
      const problem = isTyped
        ? 'the key holds a CRDT value, which only Update can change; delete the key before you use Put'
        : 'the key holds a plain value, which Update cannot change; delete the key before you use Update';
      return { kind: why, record, problem };
    }
    case 'too-many-members': {
      const problem =
        'the value would have more members and fields than data_types.members_max allows; split it across several keys';
      return { kind: 'invalid', reason: 'too-large', field: 'record', problem };
    }
    case 'request-id-reused': {
      const problem =
        'this request ID was already used for a different value or expiry; use a new ID for each logical write';
      return { kind: 'invalid', reason: why, field: 'options.request_id', problem };
    }
    case 'must-read':
      return { kind: 'context-not-reached', required: 1, alive: 1, answered: 1, failures: [] };
    case 'late':
    case 'time-in-doubt':
      return { kind: why };
    case 'bucket-full':
      return { kind: why, bucket: bucket.name };
    case 'record-too-large': {
      const problem =
        'the combined size of the siblings would exceed the record size limit; merge them and put the result with the context';
      return { kind: 'invalid', reason: 'too-large', field: 'record', problem };
    }
    case 'context-too-large': {
      const problem = 'the causal history of the key would exceed 4 KiB; use a different key';
      return { kind: 'invalid', reason: 'too-large', field: 'record', problem };
    }
  }
}
