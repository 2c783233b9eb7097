/**
 * Chooses the nodes that a watch follows. It follows one replica per partition. That replica eventually receives every write, and a
 * write to N replicas produces one event. The followed nodes form a list, and each partition is followed on the first of its
 * replicas in that list. The list alone therefore determines the assignment, on any node with the same cluster map.
 */

import type { Crc32 } from '../binary.ts';
import type { NodeId, PartitionId } from '../identity.ts';

export type ReplicasOf = (partition: PartitionId) => readonly NodeId[];

/**
 * Greedily builds a short list: a partition adds its first live replica only if none of its replicas is listed yet. `self` comes
 * first if it is a replica, because it needs no network hop. Returns `undefined` if some partition has no live replica.
 */
export function chooseReplicas(
  partitions: readonly PartitionId[],
  replicasOf: ReplicasOf,
  self: NodeId,
  isUp: (node: NodeId) => boolean,
): readonly NodeId[] | undefined {
  const chosen: NodeId[] = [];
  if (isUp(self) && partitions.some((partition) => replicasOf(partition).includes(self))) chosen.push(self);
  for (const partition of partitions) {
    const replicas = replicasOf(partition);
    if (replicas.some((node) => chosen.includes(node))) continue;
    const replica = replicas.find(isUp);
    if (replica === undefined) return undefined;
    chosen.push(replica);
  }
  return chosen;
}

/** Returns the list index of each partition's followed replica, or `undefined` if some partition has no replica in the list. */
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
 * Returns the checksum that identifies a plan in a token. Under another cluster map, the same list may assign a partition to a
 * different replica, whose log can't show what the watch missed.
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
 * Returns how many other replicas must hold a replica's data for every QUORUM read to see it. A quorum omits `copies - quorum`
 * replicas, so the data must be on one more than that.
 */
export function othersNeeded(copies: number, quorum: number): number {
  return copies - quorum;
}
