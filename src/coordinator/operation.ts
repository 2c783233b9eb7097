/** The operations that services pass to the coordinator, and their results. */

import type { Dot } from '../core/causality/clocks.ts';
import type { CausalContext, VersionedRecord } from '../core/causality/record.ts';
import type { FoundAttempt } from '../core/causality/request-memory.ts';
import type { ClientIntent } from '../core/causality/write-intent.ts';
import type { ConsistencyLevel, Strength } from '../core/consistency-level.ts';
import type { TypedState } from '../core/crdt/typed-state.ts';
import type { StartGate } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import type { Bucket, Durability, Handoff } from '../core/layout/bucket.ts';
import type { Span } from '../observe/tracing/span.ts';

export interface ReadOperation {
  readonly bucket: Bucket;
  /** The bucket name, a zero byte and the key. See core/layout/record-key.ts. */
  readonly recordKey: Uint8Array;
  readonly strength: Strength;
  /** Weaker levels to try, in order, if `strength` can't be met in time. */
  readonly fallback: readonly ConsistencyLevel[];
  readonly minContext: CausalContext | undefined;
  /** The client's deadline minus a margin for sending the response, in monotonic milliseconds. */
  readonly deadlineMs: number;
  /** The operation's span, if the request is sampled. */
  readonly span?: Span | undefined;
}

export interface ReadReport {
  readonly achieved: Strength;
  readonly asked: number;
  readonly answered: number;
  /** The number of replicas whose record matched the result without a repair. */
  readonly agreed: number;
  readonly repairStarted: boolean;
  readonly coordinator: NodeId;
  readonly mapVersion: number;
}

export interface ReadResult {
  /** The merged record, including tombstones and expired versions, or `undefined` if no queried replica has one. */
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
  /** Undefined for a write that no client can abandon. */
  readonly gate?: StartGate | undefined;
  /** Encodes the write as `kindred.v1.Operation`, for forwarding to a replica. */
  readonly encodeForwarded: () => Uint8Array;
  /**
   * The sender's map version, if the write was forwarded here. This node may forward the write again only if
   * its own map version differs.
   */
  readonly forwardedUnder: number | undefined;
  /** The value of `ClusterTime.pauses` when the write arrived, if it then waits or reads before it starts. */
  readonly pauses?: number | undefined;
  /** The dot of the write's first version, if other replicas have outranked it. See `restamp.ts`. */
  readonly outranked?: Dot | undefined;
  /** The operation's span, if the request is sampled. */
  readonly span?: Span | undefined;
}

export interface WriteReport {
  readonly achieved: Strength;
  readonly acked: number;
  /** The number of unreachable replicas that counted toward the consistency level because a durable hint was stored for them. */
  readonly hinted: number;
  readonly synced: number;
  /** True if the request ID was already known, so nothing new was written. */
  readonly replayed: boolean;
  readonly coordinator: NodeId;
  readonly mapVersion: number;
}

export type WriteResult =
  | {
      readonly kind: 'written';
      readonly dot: Dot;
      /** The writer's new context. It covers this write and the versions that it replaced, but not any unread siblings. */
      readonly context: CausalContext;
      /** The number of versions on the coordinating replica right after the write, or 0 if unknown. */
      readonly versionsHeld: number;
      /** The key's CRDT state, if any. */
      readonly state?: TypedState | undefined;
      /** The coordinating replica's record after the write and before it. A fallback node and a plain put report neither. */
      readonly record?: VersionedRecord | undefined;
      readonly before?: VersionedRecord | undefined;
      /** True if `before` includes the records of a quorum. */
      readonly hasRead?: boolean;
      readonly report: WriteReport;
    }
  /** Another node ran the operation. `result` is its encoded `kindred.v1.OperationResult`, which may be an error. */
  | { readonly kind: 'forwarded'; readonly result: Uint8Array };

/** One replica's view of a key, for diagnostics. */
export interface ReplicaView {
  readonly node: NodeId;
  readonly response:
    | { readonly kind: 'found'; readonly record: VersionedRecord; readonly bytes: number }
    | { readonly kind: 'absent' }
    | { readonly kind: 'corrupt' }
    | { readonly kind: 'unreachable'; readonly why: string };
}

/** The result of a request ID lookup. `not-seen` can also mean that the write was applied but has since been overwritten. */
export type WriteOutcomeResult =
  | (FoundAttempt & { readonly kind: 'applied' })
  /** With `isImported`, the write may have been applied before the key was imported. */
  | { readonly kind: 'not-seen'; readonly isImported?: true };

/** The coordinator's interface for client-facing services. All methods reject with OperationError. */
export interface Coordination {
  read(operation: ReadOperation): Promise<ReadResult>;
  write(operation: WriteOperation): Promise<WriteResult>;
  /** Queries every replica, including those that are down. An unreachable replica does not fail the call. */
  inspect(recordKey: Uint8Array, bucket: Bucket, deadlineMs: number): Promise<readonly ReplicaView[]>;
  findWrite(operation: ReadOperation, requestId: Uint8Array): Promise<WriteOutcomeResult>;
}
