/** Protects a write whose local record was found to be corrupt before the other replicas received the write. */

import { OperationError } from '../core/failure.ts';
import type { WriteOperation } from './operation.ts';
import type { Repairs } from './read-repair.ts';
import type { CoordinatingReplica, CoordinatorParts, MergeResponse } from './replica-client.ts';

export interface StoreAgainDependencies extends CoordinatorParts {
  readonly replica: Pick<CoordinatingReplica, 'corruptionOf'>;
  readonly repairs: Pick<Repairs, 'now'>;
}

/** The maximum number of attempts if the local record is repeatedly found to be corrupt. */
const triesMax = 4;

/**
 * Stores the write again. The local copy already counts toward the level, but a record that was restored from the other replicas
 * may lack the write. Rejects with OperationError.
 */
export async function storeAgain(
  { replica, repairs, clientOf, lists, self, env }: StoreAgainDependencies,
  { bucket, recordKey, deadlineMs, durability }: WriteOperation,
  bytes: Uint8Array,
): Promise<void> {
  const merge = { origin: 'write', sync: durability !== 'buffered' } as const;
  for (let tries = 0; tries < triesMax; tries++) {
    const { mapVersion } = lists.place(bucket.name, recordKey);
    const corruption = replica.corruptionOf(recordKey);
    const timeoutMs = Math.max(1, deadlineMs - env.clock.monotonicMs());
    const response = await new Promise<MergeResponse>((resolve) =>
      clientOf(self).merge(recordKey, bytes, merge, timeoutMs, resolve, mapVersion),
    );
    if (response.kind === 'merged') {
      if (replica.corruptionOf(recordKey) === corruption) return;
      continue;
    }
    if (response.reason !== 'record-corrupt') break;
    const { restorable } = await repairs.now(bucket, recordKey, deadlineMs);
    // Too few replicas responded in time. More attempts would only delay the client.
    if (!restorable || env.clock.monotonicMs() >= deadlineMs) break;
  }
  const problem =
    "the key's record on this node was found corrupt during the write and could not be restored in time";
  throw new OperationError({ kind: 'storage-failed', outcome: 'unknown', problem });
}
