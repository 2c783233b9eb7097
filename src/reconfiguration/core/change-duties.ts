/** Decides what a member must copy, sync and drop during a membership change. */

import type { ChangedPartition, ChangeStep, ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import { bucketsToForget } from '../../core/cluster-map/released-buckets.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import { copiesMax, type OwnerClass } from '../../core/layout/owner-class.ts';

/** The partitions that a member gains in a change. */
export interface CopyPlan {
  readonly incoming: ReadonlySet<PartitionId>;
  /** The incoming partitions that haven't been copied yet. Each partition is removed once its copy is complete. */
  readonly missing: Set<PartitionId>;
  isEpochFloorRaised: boolean;
}

/** `previous` is the plan from an earlier map of the same change. Partitions that were already copied are skipped. */
export function planCopy(
  self: NodeId,
  changed: readonly ChangedPartition[],
  lost: readonly NodeId[],
  previous: CopyPlan | undefined,
): CopyPlan {
  // If all replicas of a partition are lost, there is no node to copy it from.
  const incoming = changed
    .filter((each) => isOnlyInOther(self, each) && !each.present.every((node) => lost.includes(node)))
    .map(({ partition }) => partition);
  const isCopied = (partition: PartitionId): boolean =>
    previous?.incoming.has(partition) === true && !previous.missing.has(partition);
  return {
    incoming: new Set(incoming),
    missing: new Set(incoming.filter((partition) => !isCopied(partition))),
    isEpochFloorRaised: previous?.isEpochFloorRaised ?? false,
  };
}

/**
 * Returns true if the member must raise its epoch floor before copying. The member may have been a replica of the incoming keys
 * before, and may have written some of them. Without a higher floor, it would have to open a new epoch for each key, and every
 * replica would have to store an extra clock entry for that epoch. The floor rises only once per change, because each increase adds
 * a clock entry to every key that the member writes afterward.
 */
export function mustRaiseEpochFloor({ missing, isEpochFloorRaised }: CopyPlan): boolean {
  return missing.size > 0 && !isEpochFloorRaised;
}

/** Returns true if the member must complete anti-entropy with the partition's current replicas before `step` can end. */
export function mustCompare(
  self: NodeId,
  step: ChangeStep,
  ownerClass: OwnerClass,
  changed: ChangedPartition,
  hasRegions = false,
): boolean {
  // When a bucket's replication factor changes, its Merkle trees must be rebuilt from disk. Running
  // anti-entropy during the copy phase ensures that the trees are ready before the joint phase. In a cluster
  // with regions, a class's number doesn't show whether the class was just split, so every class is treated
  // as having new trees.
  const hasNewTrees = step === 'copy' && (hasRegions || ownerClass > copiesMax);
  return step === 'joint' || hasNewTrees ? changed.other.includes(self) : isOnlyInOther(self, changed);
}

/**
 * Returns true if a member must drop its unowned records before it adopts the map `next`. A member that was declared lost or
 * restored from a backup can skip maps, and so miss the cleanup phase of a change. Its leftover records could resurrect deleted
 * values if it later regains their keys. Returns false if `next` is itself in the cleanup phase, because the member must then
 * transfer the records before dropping them.
 */
export function mustDropBeforeAdopting(
  next: Pick<ClusterMap, 'number' | 'change'>,
  current: number,
): boolean {
  return next.number !== current + 1 && next.change?.step !== 'cleanup';
}

/**
 * Returns true if a starting node may replace its `stored` map with the map that it received when joining. Returns false if the
 * node might hold deleted buckets or records that it no longer owns. In that case, the node drops that data after startup, when it
 * adopts the newer map.
 */
export function mayStartWithJoinedMap(
  joined: Pick<ClusterMap, 'number' | 'present' | 'deleted' | 'forgottenUpTo'>,
  stored: typeof joined | undefined,
  hasServed: boolean,
): boolean {
  const hasSkippedMaps = stored !== undefined && joined.number > stored.number + 1;
  const hasObsoleteData = hasServed && (hasSkippedMaps || bucketsToForget(joined, stored).length > 0);
  return joined.number > (stored?.number ?? 1) && !hasObsoleteData;
}

/** Returns true if the node is gaining the partition or, in the cleanup phase, losing it. */
function isOnlyInOther(node: NodeId, { present, other }: ChangedPartition): boolean {
  return other.includes(node) && !present.includes(node);
}
