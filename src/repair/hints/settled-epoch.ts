/** Finds the epoch up to which this store has no write in its hints: see core/layout/settled-stores.ts. */

import type { Actor } from '../../core/causality/clocks.ts';
import { coordinatingReplicasOf } from '../../core/causality/record.ts';
import { decodeRecord } from '../../core/causality/record-codec.ts';
import { epochPlace, storeOf } from '../../core/identity.ts';
import { crc32 } from '../../env/crc32.ts';
import type { HintStore } from '../../storage/stores/hint-store.ts';

export interface SettledEpochDependencies {
  readonly hints: Pick<HintStore, 'stored'>;
  /** The id with which the store was created. */
  readonly replicaId: number;
  /** The last epoch that was given to a write. */
  readonly newest: () => Actor;
  /** Resolves when everything that was queued before is on the disk. */
  readonly flush: () => Promise<void>;
}

/** As `SettledStore.newest`. Rejects with EngineError. */
export async function findSettledEpoch(dependencies: SettledEpochDependencies): Promise<number> {
  const { hints, replicaId, newest, flush } = dependencies;
  let settled = epochPlace(replicaId, newest());
  // After this, a write that already has its epoch is found among the hints. Later writes get greater epochs.
  await flush();
  for await (const { record, counted } of hints.stored()) {
    if (!counted) continue;
    for (const coordinatingReplica of coordinatingReplicasOf(decodeRecord(record, crc32)))
      if (storeOf(coordinatingReplica.replica) === storeOf(replicaId))
        settled = Math.min(settled, epochPlace(replicaId, coordinatingReplica) - 1);
  }
  return settled;
}
