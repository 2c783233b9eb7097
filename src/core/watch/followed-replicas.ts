/**
 * Chooses the nodes that a watch follows. A watch follows one replica per partition, because that replica eventually receives every
 * write, and a write to N replicas then produces only one event. The followed nodes form a list, and each partition is assigned to
 * the first of its replicas in that list. Any node with the same cluster map can therefore derive the assignment from the list
 * alone.
 */

import type { Crc32 } from '../binary.ts';
import type { NodeId, PartitionId } from '../identity.ts';

export type ReplicasOf = (partition: PartitionId) => readonly NodeId[];

/**
 * Builds a short list greedily: a partition's first live replica is added only if none of its replicas is listed yet. `self` comes
 * first if it is a replica, because reading from it needs no network hop. Returns `undefined` if some partition has no live
 * replica.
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
 * Returns how many other replicas must also hold a replica's data for every QUORUM read to see it. A read can skip up to `copies -
 * quorum` replicas, so the data must be on that many replicas in addition to the original one.
 */
export function othersNeeded(copies: number, quorum: number): number {
  return copies - quorum;
}
