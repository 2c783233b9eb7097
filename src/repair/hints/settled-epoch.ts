/**
 * Finds this store's newest settled epoch. An epoch is settled once no hint holds a write that this store coordinated in that epoch
 * or an earlier one. See core/cluster-map/settled-stores.ts.
 */

import type { Actor } from '../../core/causality/clocks.ts';
import { coordinatingReplicasOf } from '../../core/causality/record.ts';
import { decodeRecord } from '../../core/causality/record-codec.ts';
import { epochPlace, storeOf } from '../../core/identity.ts';
import { crc32 } from '../../env/crc32.ts';
import type { HintStore } from '../../storage/stores/hint-store.ts';

export interface SettledEpochDependencies {
  readonly hints: Pick<HintStore, 'stored'>;
  /** The ID that the store was created with. */
  readonly replicaId: number;
  /** Returns the last epoch assigned to a write. */
  readonly newest: () => Actor;
  /** Resolves once all previously queued writes are on disk. */
  readonly flush: () => Promise<void>;
}

/** Returns the value for `SettledStore.newest`. Rejects with EngineError. */
export async function findSettledEpoch(dependencies: SettledEpochDependencies): Promise<number> {
  const { hints, replicaId, newest, flush } = dependencies;
  let settled = epochPlace(replicaId, newest());
  // After the flush, the hints for all writes in the epochs issued so far are readable. Later writes get higher epochs.
  await flush();
  for await (const { record, counted } of hints.stored()) {
    if (!counted) continue;
    for (const coordinatingReplica of coordinatingReplicasOf(decodeRecord(record, crc32)))
      if (storeOf(coordinatingReplica.replica) === storeOf(replicaId))
        settled = Math.min(settled, epochPlace(replicaId, coordinatingReplica) - 1);
  }
  return settled;
}
