/** One client operation in the store's own terms: what services pass to the coordinator, and what they get back. */

import type { Dot } from '../core/causality/clocks.ts';
import type { ClientIntent } from '../core/causality/coordinated-update.ts';
import type { CausalContext, VersionedRecord } from '../core/causality/record.ts';
import type { ConsistencyLevel, Strength } from '../core/coordinator/consistency-level.ts';
import type { TypedState } from '../core/crdt/typed-state.ts';
import type { NodeId } from '../core/identity.ts';
import type { Bucket, Durability, Handoff } from '../core/layout/bucket.ts';

export interface ReadOperation {
  readonly bucket: Bucket;
  /** Bucket, zero byte, key: see core/layout/record-key.ts. */
  readonly recordKey: Uint8Array;
  readonly strength: Strength;
  /** Weaker levels that the caller accepts, in order, when `strength` cannot be met in time. */
  readonly fallback: readonly ConsistencyLevel[];
  readonly minContext: CausalContext | undefined;
  /** Monotonic milliseconds at which the coordinator gives up: the client's deadline, minus the time for the way back. */
  readonly deadlineMs: number;
}

export interface ReadReport {
  readonly achieved: Strength;
  readonly asked: number;
  readonly answered: number;
  /** Replicas that already held the answer. */
  readonly agreed: number;
  readonly repairStarted: boolean;
  readonly coordinator: NodeId;
  readonly layoutVersion: number;
}

export interface ReadResult {
  /** `undefined`: never written, as far as the replicas that were asked know. Deletions and expired versions are included. */
  readonly record: VersionedRecord | undefined;
  readonly report: ReadReport;
}

export interface WriteOperation {
  readonly bucket: Bucket;
  readonly recordKey: Uint8Array;
  readonly intent: ClientIntent;
  readonly strength: Strength;
  readonly durability: Durability;
  readonly handoff: Handoff;
  readonly deadlineMs: number;
  /** Encodes the write as `kindred.v1.Operation`, for a node that is no home of the key and passes the write on. */
  readonly encodeForwarded: () => Uint8Array;
  /** The number of the map under which another node has passed the write on. Under the same map it is not passed on again. */
  readonly passedOnUnder: number | undefined;
}

export interface WriteReport {
  readonly achieved: Strength;
  readonly acked: number;
  /** Unreachable homes for which a node durably kept a hint when the write was answered, where hints count. */
  readonly hinted: number;
  readonly synced: number;
  /** The request id was known already, and nothing new was written. */
  readonly replayed: boolean;
  readonly coordinator: NodeId;
  readonly layoutVersion: number;
}

export type WriteResult =
  | {
      readonly kind: 'written';
      readonly dot: Dot;
      /** Covers this write and what it superseded, but no sibling that the writer has never read. */
      readonly context: CausalContext;
      /** Versions that the coordinating replica held right after the write. 0: not known. */
      readonly versionsHeld: number;
      /** The value that updates have made of the key. `undefined`: there were none. */
      readonly state?: TypedState | undefined;
      readonly report: WriteReport;
    }
  /** Another node carried out the operation. `result`: its encoded `kindred.v1.OperationResult`, an answer or an error. */
  | { readonly kind: 'forwarded'; readonly result: Uint8Array };

/** One replica's own view of a key, for diagnosis. */
export interface ReplicaView {
  readonly node: NodeId;
  readonly response:
    | { readonly kind: 'found'; readonly record: VersionedRecord; readonly bytes: number }
    | { readonly kind: 'absent' }
    | { readonly kind: 'damaged' }
    | { readonly kind: 'unreachable'; readonly why: string };
}

/**
 * Where a write with a request id is known: `applied` with its dot, or not seen by the replicas that answered. It may have been
 * superseded and forgotten since.
 */
export type WriteOutcomeResult =
  | { readonly kind: 'applied'; readonly dot: Dot }
  | { readonly kind: 'not-seen' };

/** What the client-facing services need of the coordinator. All methods reject with OperationError. */
export interface Coordination {
  read(operation: ReadOperation): Promise<ReadResult>;
  write(operation: WriteOperation): Promise<WriteResult>;
  /** Asks every home replica, up or not, what it holds. Never fails as a whole. */
  inspect(recordKey: Uint8Array, bucket: Bucket, deadlineMs: number): Promise<readonly ReplicaView[]>;
  findWrite(operation: ReadOperation, requestId: Uint8Array): Promise<WriteOutcomeResult>;
}
