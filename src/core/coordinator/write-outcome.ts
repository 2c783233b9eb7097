/**
 * The result of a write on the node that makes its version, and what it means to the client. The version is made by a home
 * replica, or by a node that keeps hints for unreachable homes. Both report the same results, and the coordinator passes them on.
 */

import type { Dot } from '../causality/clocks.ts';
import type { MadeWrite, WriteDecision } from '../causality/coordinated-write.ts';
import { type CausalContext, siblingsOf, type VersionedRecord } from '../causality/record.ts';
import type { Bucket } from '../layout/bucket.ts';
import type { Failure } from './failure.ts';

/** A version that this node made and stored, now or when the same request came before. */
export interface WrittenVersion extends Pick<MadeWrite, 'made'> {
  readonly kind: 'written';
  readonly dot: Dot;
  /** What the writer has seen now. */
  readonly context: CausalContext;
  readonly record: VersionedRecord;
  /** The encoded record, as this node stores it and sends it to others. */
  readonly bytes: Uint8Array;
  /** The request id was seen before: nothing new was written. */
  readonly replayed: boolean;
}

/** The write would break a rule. Nothing was stored. */
export interface RejectedWrite {
  readonly kind: 'refused';
  readonly why:
    | Extract<WriteDecision, { readonly kind: 'refused' }>['why']
    | 'record-too-large'
    | 'context-too-large'
    | 'bucket-full';
  /** What this node holds for the key. */
  readonly record: VersionedRecord | undefined;
}

/** Nobody waited for the write any more when its turn came. Nothing was done. */
export interface AbandonedWrite {
  readonly kind: 'abandoned';
}

/** This node's own disk failed. */
export interface UnstoredWrite {
  readonly kind: 'storage-failed';
  /** The write may be there again after a restart, from what reached the log. */
  readonly begun: boolean;
  readonly error: { readonly code: string; readonly message: string };
}

/** What this replica holds for the key failed its checksum. Nothing was stored: repair it from the peers first. */
export interface CorruptRecord {
  readonly kind: 'damaged';
}

/** The bound on the hints of this node is met. Nothing was stored. */
export interface HintsFull {
  readonly kind: 'full';
}

/** A result that may be reported when `stored` has resolved, because until then a crash could undo it. */
export interface Queued<Outcome> {
  readonly outcome: Outcome;
  /** Rejects when the disk fails. `undefined`: there is nothing to wait for. */
  readonly stored: Promise<void> | undefined;
}

/** What a home replica makes of a write. */
export type CoordinatedWrite = WrittenVersion | RejectedWrite | UnstoredWrite | CorruptRecord;

/** What a node makes of a write that it keeps as hints. `hinted`: for how many homes. */
export type HintedWrite =
  | (WrittenVersion & { readonly hinted: number })
  | RejectedWrite
  | AbandonedWrite
  | UnstoredWrite
  | HintsFull;

/** How the client is told that its write was not made. */
export function failureOfWrite(
  outcome: Exclude<CoordinatedWrite | HintedWrite, WrittenVersion>,
  bucket: Pick<Bucket, 'name' | 'siblingsMax'>,
): Failure {
  switch (outcome.kind) {
    case 'refused':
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
    case 'damaged': {
      const problem =
        'the record of this key is damaged on this node, and too few of its other replicas answered in time to restore it';
      return { kind: 'storage-failed', outcome: 'not-applied', problem };
    }
    case 'full': {
      const problem = 'the hints kept for absent replicas are full';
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
      return { kind: why, record, problem: 'the key exists, and the write asked to be refused then' };
    case 'conflict':
      return { kind: why, record, problem: 'the key was written to since the context was read' };
    case 'too-many-siblings': {
      const siblings = siblingsOf(record);
      const problem = `the key has ${siblings} siblings and the bucket's limit is ${bucket.siblingsMax}: resolve them with one put that carries the context`;
      return { kind: why, record, problem };
    }
    case 'type-mismatch': {
      const isTyped = record?.state !== undefined && record.versions.length === 0;
      const problem = isTyped
        ? 'the key holds a value that merges by itself, which only Update changes: delete it before you put another'
        : 'the key holds a value that was put: delete it before you update the key';
      return { kind: why, record, problem };
    }
    case 'too-many-members': {
      const problem =
        'the value would have more members and fields than data_types.members_max allows: use several keys';
      return { kind: 'invalid', reason: 'too-large', field: 'record', problem };
    }
    case 'request-id-reused': {
      const problem = 'this request id was used for another value: take a new one for each logical write';
      return { kind: 'invalid', reason: why, field: 'options.request_id', problem };
    }
    case 'context-not-reached':
      return { kind: why, required: 1, alive: 1, answered: 1, failures: [] };
    case 'bucket-full':
      return { kind: why, bucket: bucket.name };
    case 'record-too-large': {
      const problem =
        'all siblings of the key together would exceed the record limit: resolve them with one put that carries the context';
      return { kind: 'invalid', reason: 'too-large', field: 'record', problem };
    }
    case 'context-too-large': {
      const problem = 'the causal history of the key would exceed 4 KiB: write it under another name';
      return { kind: 'invalid', reason: 'too-large', field: 'record', problem };
    }
  }
}
