/** One operation on a linearizable key: what the services for clients pass in, and what they get back. */

import type { NodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { KeyRequest } from '../core/linearizable/key-request.ts';
import type { LinearizableRecord } from '../core/linearizable/linearizable-record.ts';

/** Another node has passed an operation on to this one, as the leader of the key. See `LeaderRoute`. */
export interface PassedOn {
  readonly replaces: number;
  readonly relay: boolean;
}

export interface KeyOperation {
  readonly bucket: Bucket;
  /** Bucket, zero byte, key: see core/layout/record-key.ts. */
  readonly recordKey: Uint8Array;
  readonly request: KeyRequest;
  /** Monotonic milliseconds. */
  readonly deadlineMs: number;
  /** Encodes the operation as `kindred.v1.Operation`, for the node that leads the key. */
  readonly encodeForwarded: () => Uint8Array;
  /** `undefined`: a client of this node asks. */
  readonly passedOn: PassedOn | undefined;
  /**
   * For a read: the client has seen this revision. The newest record that a majority shows is enough if it is no older than that. It
   * includes all that was decided, even if a majority does not hold it yet.
   */
  readonly seenRevision?: number | undefined;
  /** For a read: the leader first writes the key again if an owner lacks its newest record. */
  readonly isRepaired?: boolean;
  /** For a read: only the leader may answer, because it knows of writes that a majority does not hold yet. */
  readonly isLeaderNeeded?: boolean;
}

export interface KeyReport {
  /** Owners that are known to hold the state. */
  readonly acked: number;
  readonly coordinator: NodeId;
  readonly layoutVersion: number;
}

export type KeyResult =
  | {
      readonly kind: 'written';
      readonly revision: number;
      /** An earlier attempt at the same request has made the change. */
      readonly isReplayed: boolean;
      readonly report: KeyReport;
    }
  /** The answer to a read, or the state in which a write was not allowed to happen. */
  | { readonly kind: 'unchanged'; readonly state: LinearizableRecord; readonly report: KeyReport }
  /** Another node carried out the operation. `result`: its encoded `kindred.v1.OperationResult`, an answer or an error. */
  | { readonly kind: 'forwarded'; readonly result: Uint8Array };

/** What the services for clients need of linearizable keys. */
export interface KeyOperations {
  /** Rejects with OperationError, and with NotLeadingError if another node has passed the operation on. */
  execute(operation: KeyOperation): Promise<KeyResult>;
}
