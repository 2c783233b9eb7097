/**
 * Which nodes a watch follows. Of each partition it follows one home: that home receives every write sooner or later, so a write that N replicas
 * store is one event. The homes are a list, and each partition is followed at the first node of the list that is one of its homes. So the
 * list alone says who follows what, on every node that has the same cluster map.
 */

import type { Crc32 } from '../binary.ts';
import type { NodeId, PartitionId } from '../identity.ts';

export type ReplicasOf = (partition: PartitionId) => readonly NodeId[];

/**
 * The shortest list that can be had by taking for each partition a node that is in the list already, and else the first of its homes that is up.
 * `self`, which costs no way over the network, comes first where it is a home. `undefined`: of some partition no home is up.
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

/** Of each partition, the place in the list of the home at which it is followed. `undefined`: one of them has no home in the list. */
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
 * Stands for a plan in a token. Under another cluster map the same list may follow a partition at another home, whose log says nothing of what
 * this watch has missed of it.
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
 * How many other homes have to hold all that one home holds, so that every QUORUM read shows it. A quorum leaves out `copies - quorum` homes, and
 * this one with so many others is one more than that.
 */
export function othersNeeded(copies: number, quorum: number): number {
  return copies - quorum;
}
