/**
 * Finds this store's newest settled epoch. An epoch is settled once no hint holds a write that this store coordinated in that epoch
 * or an earlier one. See core/cluster-map/settled-stores.ts.
 */

import { coordinatingReplicasOf } from '../../core/causality/record.ts';
import { decodeRecord } from '../../core/causality/record-codec.ts';
import { epochPlace, storeOf } from '../../core/identity.ts';
import { crc32 } from '../../env/crc32.ts';
import type { DataStore } from '../../storage/data-store.ts';

/** Returns the value for `SettledStore.newest`. Rejects with EngineError. */
export async function findSettledEpoch(store: DataStore): Promise<number> {
  const { replicaId, epochs } = store.identity;
  let settled = epochPlace(replicaId, epochs.newest);
  // After the flush, the hints for all writes in the epochs issued so far are readable. Later writes get higher epochs.
  await store.flush();
  for await (const { record, counted } of store.hints.stored()) {
    if (!counted) continue;
    for (const coordinatingReplica of coordinatingReplicasOf(decodeRecord(record, crc32)))
      if (storeOf(coordinatingReplica.replica) === storeOf(replicaId))
        settled = Math.min(settled, epochPlace(replicaId, coordinatingReplica) - 1);
  }
  return settled;
}
