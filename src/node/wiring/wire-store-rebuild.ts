/** How a store that takes the place of a lost one gets its linearizable keys. Part of the composition root. */

import { isAwaitingVote } from '../../core/cluster-map/voting-stores.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import { StoreRebuild } from '../../linearizable/store-rebuild.ts';
import { EngineError } from '../../storage/engine.ts';
import type { Foundation } from '../foundation.ts';
import type { AntiEntropyParts } from './wire-anti-entropy.ts';
import type { CopyPartitions } from './wire-partition-copy.ts';
import type { ReplicaParts } from './wire-replica.ts';

/** `comparing`: made later, because comparisons wait for the copy. Rejects with EngineError. */
export async function wireStoreRebuild(
  { env, log, layout }: Foundation,
  { store }: ReplicaParts,
  parts: { readonly copyPartitions: CopyPartitions; readonly comparing: () => AntiEntropyParts },
): Promise<StoreRebuild> {
  const { id: self } = layout.self;
  const counts = { partitionsDone: 0, records: 0, bytes: 0 };
  /** The partitions that earlier attempts have left. */
  let missing: Set<PartitionId> | undefined;
  const copy = async (isEnded: () => boolean): Promise<boolean> => {
    const { version } = layout;
    const agreed = [...layout.buckets.values()].filter((bucket) => bucket.conflictPolicy === 'linearizable');
    const placements = [...new Set(agreed.map(({ replication }) => replication))].map(layout.placementFor);
    const ownersOf = (partition: PartitionId): readonly (readonly NodeId[])[] =>
      placements
        .filter((placement) => placement.isReplica(partition, self))
        .map((placement) => placement.homes(partition).filter((node) => !isAwaitingVote(layout.map, node)))
        .filter((owners) => owners.length > 0);
    const owned = placements.flatMap((placement) => placement.ownedPartitions(self));
    missing = new Set([...(missing ?? owned)].filter((partition) => ownersOf(partition).length > 0));
    log.info(
      { partitions: missing.size },
      'this store replaces a lost one, and copies its linearizable keys',
    );
    const isStopped = (): boolean => isEnded() || layout.newest !== version;
    const isDone = await parts.copyPartitions({ missing, counts, ownersOf, isUrgent: true, isStopped });
    log.info({ ...counts, partitionsLeft: missing.size }, `copied ${counts.records} linearizable keys`);
    return isDone;
  };
  const refill = new StoreRebuild(
    {
      env,
      isAwaitingVote: () => isAwaitingVote(layout.map, self, store.identity.replicaId),
      copy,
      uncompared: () => parts.comparing().storeCatchUp.uncompared,
      compareSoon: (node) => parts.comparing().antiEntropy.compareSoon(node),
      onError: (error) => {
        // Listeners of the store know of its failure already, and the node is stopping.
        if (error instanceof EngineError) log.debug({ error }, 'copying ended with the store');
        else log.error({ error }, 'copying linearizable keys failed unexpectedly');
      },
    },
    { isEmpty: await store.records.isEmpty() },
  );
  layout.onChange(() => refill.layoutChanged());
  return refill;
}
