/** What a key's leader needs from transactions, which are built on linearizable keys. `BlockedRequests` implements it. */

import type { AskedKey } from '../core/cluster-map/voting-stores.ts';
import type { KeyRequest } from './core/key-request.ts';
import type { BlockedRequest, ServedRequest } from './core/serve-request.ts';
import type { KeyOperation } from './key-operation.ts';

export interface KeyLocks {
  /** Calls `run` until the request is no longer blocked. Rejects with OperationError if the key's lease can't be read. */
  serve(
    scope: Pick<KeyOperation, 'bucket' | 'deadlineMs' | 'span'>,
    key: AskedKey,
    blocked: KeyRequest,
    run: (request: KeyRequest) => Promise<ServedRequest | BlockedRequest>,
  ): Promise<ServedRequest>;
  /** Adds or removes a reader's hold if the step asks for that. */
  updateHolds(key: AskedKey, operation: KeyOperation): void;
  /** Returns true if the request must wait for a reader. */
  isHeld(key: AskedKey, request: KeyRequest): boolean;
}
