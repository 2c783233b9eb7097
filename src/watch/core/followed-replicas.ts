/**
 * Chooses the nodes that a watch follows. One replica per partition is enough, because every replica eventually receives every
 * write. Following only one also avoids N events for each write.
 *
 * The followed nodes form a list. Each partition is assigned to the first node in the list that replicates it. Any node with the
 * same cluster map can therefore derive the assignment from the list alone.
 */

import type { Crc32 } from '../../core/binary.ts';
import type { ResponseGroup } from '../../core/consistency-level.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';

export type ReplicasOf = (partition: PartitionId) => readonly NodeId[];

/**
 * Builds a short list of nodes to follow, or returns `undefined` if some partition has no live replica. The
 * algorithm is greedy: for each partition that has no replica in the list yet, it adds the first live
 * replica.
 *
 * `self` comes first if it is a replica, because reading from it needs no network hop. Replicas in the local
 * region come next. A replica in another region is used only for partitions that have no live local replica.
 */
export function chooseReplicas(
  partitions: readonly PartitionId[],
  replicasOf: ReplicasOf,
  self: NodeId,
  isUp: (node: NodeId) => boolean,
  isLocal: (node: NodeId) => boolean = () => true,
): readonly NodeId[] | undefined {
  const chosen: NodeId[] = [];
  if (isUp(self) && partitions.some((partition) => replicasOf(partition).includes(self))) chosen.push(self);
  const cover = (canChoose: (node: NodeId) => boolean): boolean => {
    let isCovered = true;
    for (const partition of partitions) {
      const replicas = replicasOf(partition);
      if (replicas.some((node) => chosen.includes(node))) continue;
      const replica = replicas.find(canChoose);
      if (replica === undefined) isCovered = false;
      else chosen.push(replica);
    }
    return isCovered;
  };
  return cover((node) => isLocal(node) && isUp(node)) || cover(isUp) ? chosen : undefined;
}

/**
 * Assigns each partition to a replica in `list`, and returns that replica's index for each partition. Returns `undefined` if some
 * partition has no replica in the list.
 */
export function planOf(
  list: readonly NodeId[],
  partitions: readonly PartitionId[],
  replicasOf: ReplicasOf,
): Uint16Array | undefined {
  const plan = new Uint16Array(partitions.length);
  for (const [at, partition] of partitions.entries()) {
    const replicas = replicasOf(partition);
    const place = list.findIndex((node) => replicas.includes(node));
    if (place < 0) return undefined;
    plan[at] = place;
  }
  return plan;
}

/**
 * Returns a checksum of the assignment of partitions to replicas. Resume tokens use it to detect that a new cluster map has
 * assigned a partition to a different replica in the same list. The watch can't tell from that replica's log which changes it
 * missed.
 */
export function planSum(plan: Uint16Array, crc32: Crc32): number {
  const bytes = new Uint8Array(plan.length * 2);
  for (const [at, place] of plan.entries()) {
    bytes[2 * at] = place;
    bytes[2 * at + 1] = place >> 8;
  }
  return crc32(bytes);
}

/**
 * Returns how many peers must also hold a replica's data so that every QUORUM read sees that data. A QUORUM read can skip up to
 * `copies - quorum` replicas, so the data must be on that many peers as well as on the original replica.
 */
export function othersNeeded(copies: number, quorum: number): number {
  return copies - quorum;
}

/**
 * Returns how many of a group's replicas must hold a write for every read to see it. Unlike in
 * `othersNeeded`, the count includes the original replica.
 */
export function holdersNeeded({ nodes, responses }: ResponseGroup): ResponseGroup {
  return { nodes, responses: othersNeeded(nodes.length, responses) + 1 };
}
