import type { Failure, StartGate } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { LinearizableRecord } from '../core/linearizable/linearizable-record.ts';
import type { Span } from '../observe/tracing/span.ts';
import type { KeyRequest } from './core/key-request.ts';

/** Routing details of an operation that a peer forwarded to this node as the key's leader. See `LeaderRoute`. */
export interface PassedOn {
  readonly replaces: number;
  readonly relay: boolean;
}

export interface KeyOperation {
  readonly bucket: Bucket;
  /** The bucket name, a zero byte and the key. See core/layout/record-key.ts. */
  readonly recordKey: Uint8Array;
  readonly request: KeyRequest;
  /** Monotonic milliseconds. */
  readonly deadlineMs: number;
  /** Set for a write that a client can abandon. */
  readonly gate?: StartGate | undefined;
  /** Encodes the operation as `kindred.v1.Operation`, or a transaction's step as `KeyStep`, for forwarding to the leader. */
  readonly encodeForwarded: () => Uint8Array;
  /** Set if a peer forwarded the operation, and undefined if it came directly from a client. */
  readonly passedOn: PassedOn | undefined;
  /**
   * For a read, a revision that the client has seen. The read can skip the leader if a majority responds and
   * their newest record has at least this revision. That record may be uncommitted, but it includes the
   * effects of every committed write.
   */
  readonly seenRevision?: number | undefined;
  /**
   * For a read, true if the key must be repaired first. The leader rewrites the key if any acceptor lacks its
   * newest record.
   */
  readonly isRepaired?: boolean;
  /** For a read, the hash of a request ID to look up for `evictedStamp`. See `findEvictedWrite`. */
  readonly recalls?: Uint8Array;
  /** For a read, true if the leader must serve it. Only the leader knows about all its uncommitted writes. */
  readonly isLeaderNeeded?: boolean;
  /** True if the operation's call works on many keys at once. See `PacedLoads`. */
  readonly isOneOfMany?: boolean | undefined;
  /** For a read step, true if the leader must delay the key's writers afterward. See `ReadHolds`. */
  readonly holdsKey?: boolean;
  /** True if the leader should remember the key's state until the deadline, so that a later write needn't read it first. */
  readonly keepsState?: boolean;
  /** The operation's span, if the request is sampled. */
  readonly span?: Span | undefined;
}

export interface KeyReport {
  /** The number of acceptors known to have stored the key's record. */
  readonly acked: number;
  readonly coordinator: NodeId;
  readonly mapVersion: number;
}

export type KeyResult =
  | {
      readonly kind: 'written';
      readonly revision: number;
      /** True if an earlier attempt applied the write. */
      readonly isReplayed: boolean;
      /** The key's current state, if the write is replayed. */
      readonly state?: LinearizableRecord | undefined;
      readonly report: KeyReport;
    }
  /** The operation was a read, or a write that could not be applied. `state` is the key's current state. */
  | {
      readonly kind: 'unchanged';
      readonly state: LinearizableRecord;
      readonly report: KeyReport;
      readonly evictedStamp?: number | undefined;
    }
  /** Another node executed the operation. `result` is its encoded `OperationResult` or `KeyStepResult`, which may be an error. */
  | { readonly kind: 'forwarded'; readonly result: Uint8Array };

export interface KeyOperations {
  /** Rejects with OperationError. A forwarded operation can also reject with NotLeadingError. */
  execute(operation: KeyOperation): Promise<KeyResult>;
}

/** Returns a request that changes nothing if its caller has given up by the time that the leader applies it. */
export function gatedRequest(
  { request, gate }: KeyOperation,
  onChecked: (obstacle: Failure | undefined) => void,
): KeyOperation['request'] {
  const { change } = request;
  if (gate === undefined || change === undefined) return request;
  return {
    ...request,
    change: (...call) => {
      const obstacle = gate.obstacle();
      onChecked(obstacle);
      return obstacle === undefined ? change(...call) : undefined;
    },
  };
}
