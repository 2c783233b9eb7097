/** How a node drops records that it no longer owns. Part of the composition root. */

import type { ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import type { PartitionId } from '../../core/identity.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import { partitionOf, tokenOf } from '../../core/layout/token.ts';
import {
  dropUnownedRecords,
  type UnownedRecordsDependencies,
} from '../../reconfiguration/rebalance/unowned-records.ts';
import type { Foundation } from '../foundation.ts';
import type { ReplicaParts } from './wire-replica.ts';

type Owns = UnownedRecordsDependencies['owns'];

export interface UnownedRecords {
  /** Drops the records that this node does not own by the present map. Rejects with EngineError. */
  readonly drop: (isStopped: () => boolean) => Promise<void>;
  /**
   * Called before this node follows `map`, while it serves no calls. A node that has missed maps may have missed the end of a change
   * as well: it was declared lost, or its disk was restored. It would keep records that it no longer owns, and bring back deleted
   * ones when it owns their keys again. Returns whether there were any. Rejects with EngineError.
   */
  readonly dropMissed: (map: ClusterMap) => Promise<boolean>;
}

export function wireUnownedRecords(
  { env, layout, keyHash64 }: Foundation,
  { store, trees, recordCache }: ReplicaParts,
): UnownedRecords {
  const nextTurn = (): Promise<void> => new Promise((resolve) => env.timers.endOfTick(resolve));
  const partitionOfKey = (recordKey: Uint8Array): PartitionId =>
    partitionOf(tokenOf(keyHash64, recordKey), layout.partitions);
  const clear: UnownedRecordsDependencies['clear'] = (partition, replications, names) =>
    trees.emptied(partition, replications, async () => {
      for (const name of names ?? [undefined]) await store.records.clear(partition, name);
    });
  const dropAll = async (
    partitions: readonly PartitionId[],
    owns: Owns,
    isStopped: () => boolean,
  ): Promise<void> => {
    const isGone = (recordKey: Uint8Array): boolean => {
      const ownerClass = layout.ownerClassOf(bucketNameOf(recordKey));
      return ownerClass !== undefined && !owns(ownerClass, partitionOfKey(recordKey));
    };
    const { classes } = layout;
    await store.tombstones.forget(isGone, isStopped);
    await dropUnownedRecords({ partitions, classes, owns, clear }, isStopped);
    // If a later change gives the partition back, it also brings what its owners have promised by then.
    for (const [, { replication }] of classes) {
      for (const partition of store.promises.partitionsOf(replication))
        if (!owns(replication, partition)) await store.promises.remove({ replication, partition });
    }
    // The cache must hold only what the disk holds. Otherwise old records would be back if this node came to own their keys again.
    await recordCache.forget(isGone, nextTurn);
  };
  return {
    drop: (isStopped) => {
      const partitions = Array.from({ length: layout.partitions }, (_, id) => id as PartitionId);
      const owns: Owns = (ownerClass, partition) =>
        layout.placementFor(ownerClass).isReplica(partition, layout.self.id);
      return dropAll(partitions, owns, isStopped);
    },
    dropMissed: async (map) => {
      // Under `tidy` this node still has to hand over what it holds.
      if (map.number === layout.version + 1 || map.change?.step === 'tidy') return false;
      const keeps = layout.keepsUnder(map);
      const held = layout.classNumbers.flatMap((ownerClass) =>
        layout
          .heldPartitions(ownerClass, layout.self.id)
          .filter((partition) => !keeps(ownerClass, partition)),
      );
      if (held.length === 0) return false;
      // Records may be on their way to the disk.
      await store.flush();
      // This is completed even if the node is told to stop, because nobody would look for these records again.
      await dropAll([...new Set(held)], keeps, () => false);
      await store.flush();
      return true;
    },
  };
}
