/** Decides what one member has to copy, compare and drop while the replicas of partitions change. */

import type { NodeId, PartitionId } from '../identity.ts';
import { copiesMax, type OwnerClass } from '../layout/owner-class.ts';
import type { ChangedPartition, ChangeStep, ClusterMap } from './cluster-map.ts';
import { bucketsToForget } from './deleted-buckets.ts';

/** The partitions that a change brings to a member. */
export interface CopyPlan {
  readonly incoming: ReadonlySet<PartitionId>;
  /** The incoming partitions that haven't been copied yet. The copy removes each one when it's complete. */
  readonly missing: Set<PartitionId>;
  /** See `mustRaiseEpochFloor`. */
  isEpochFloorRaised: boolean;
}

/** `previous` is the plan of an earlier map of the same change. The partitions that it has copied aren't copied again. */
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
 * Whether the member must raise its epoch floor before it copies. It may have written some of the incoming keys before it gave
 * them away. With a new floor, it doesn't have to open an epoch for each of them, which all replicas would have to store. The
 * floor rises only once per change, because every key that the member writes afterward gets a longer clock.
 */
export function mustRaiseEpochFloor({ missing, isEpochFloorRaised }: CopyPlan): boolean {
  return missing.size > 0 && !isEpochFloorRaised;
}

/** Whether a member must complete an exchange with the present replicas of a partition before the change leaves `step`. */
export function mustCompare(
  self: NodeId,
  step: ChangeStep,
  ownerClass: OwnerClass,
  changed: ChangedPartition,
): boolean {
  // A bucket whose replication factor changes gets new Merkle trees, which are built from disk. An exchange in the copy phase
  // ensures that the joint phase doesn't have to wait for them.
  const hasNewTrees = step === 'copy' && ownerClass > copiesMax;
  return step === 'both' || hasNewTrees ? changed.other.includes(self) : isOnlyInOther(self, changed);
}

/**
 * Whether a member must drop the records that it doesn't own under `next` before it adopts that map. A member that skips maps may
 * have missed the end of a change, because it was declared lost or its disk was restored. If it kept those records, it would
 * bring back deleted values when it owns their keys again. In the cleanup phase, it still has to transfer what it holds.
 */
export function mustDropBeforeAdopting(
  next: Pick<ClusterMap, 'number' | 'change'>,
  current: number,
): boolean {
  return next.number !== current + 1 && next.change?.step !== 'tidy';
}

/**
 * Whether a starting node may store the map that it got when it joined, instead of starting with its `stored` map. If its data may
 * include deleted buckets or records that it no longer owns, it may not. It drops those while it runs, when it adopts the newer map.
 */
export function mayStartWithJoinedMap(
  joined: Pick<ClusterMap, 'number' | 'deleted'>,
  stored: Pick<ClusterMap, 'number' | 'deleted'> | undefined,
  hasServed: boolean,
): boolean {
  const hasSkippedMaps = stored !== undefined && joined.number > stored.number + 1;
  const hasObsoleteData = hasServed && (hasSkippedMaps || bucketsToForget(joined, stored).length > 0);
  return joined.number > (stored?.number ?? 1) && !hasObsoleteData;
}

/** Whether the partition comes to the node or, in the cleanup phase, leaves it. */
function isOnlyInOther(node: NodeId, { present, other }: ChangedPartition): boolean {
  return other.includes(node) && !present.includes(node);
}
