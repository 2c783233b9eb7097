/** Groups the partitions by their replicas, once for each cluster map, so that a scan chooses nodes for a few sets instead of each partition. */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import type { PartitionOwners } from '../core/cluster-map/cluster-map.ts';
import { type PartitionId, partitionId } from '../core/identity.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';

export interface ReplicaSets {
  readonly mapVersion: number;
  /** The partitions of each set. */
  readonly sets: readonly (readonly PartitionId[])[];
  /** Returns the index of a partition's set. */
  setOf(partition: PartitionId): number | undefined;
}

type SetsLayout = Pick<ClusterLayout, 'version' | 'partitions' | 'ownersOf'>;

/** Returns the sets of an owner class under the current map. */
export function replicaSetsIn(layout: SetsLayout): (ownerClass: OwnerClass) => ReplicaSets {
  const known = new Map<OwnerClass, ReplicaSets>();
  return (ownerClass) => {
    if (known.get(ownerClass)?.mapVersion !== layout.version)
      known.set(ownerClass, setsOf(layout, ownerClass));
    return known.get(ownerClass) as ReplicaSets;
  };
}

function setsOf(layout: SetsLayout, ownerClass: OwnerClass): ReplicaSets {
  const sets: PartitionId[][] = [];
  const indexes = new Uint16Array(layout.partitions);
  const byNodes = new Map<string, number>();
  const byOwners = new Map<PartitionOwners, number>();
  for (let each = 0; each < layout.partitions; each++) {
    const owners = layout.ownersOf(ownerClass, partitionId(each));
    let index = byOwners.get(owners);
    if (index === undefined) {
      const name = JSON.stringify([owners.replicas, ...owners.groups].map((nodes) => nodes.toSorted()));
      index = byNodes.get(name) ?? sets.push([]) - 1;
      byNodes.set(name, index);
      byOwners.set(owners, index);
    }
    indexes[each] = index;
    sets[index]?.push(partitionId(each));
  }
  return { mapVersion: layout.version, sets, setOf: (partition) => indexes[partition] };
}

export function singlePartition(mapVersion: number, only: PartitionId): ReplicaSets {
  return { mapVersion, sets: [[only]], setOf: (partition) => (partition === only ? 0 : undefined) };
}
