/**
 * The owners of a partition as voters. They are named by the replica ids of their data stores, not by node: a node with an empty
 * disk has forgotten what it promised and acknowledged, so its new store has no vote until a cluster map names it.
 */

import { quorumOf, type ResponseGroup } from '../coordinator/consistency-level.ts';
import type { NodeId } from '../identity.ts';

/** One group, or two while the owners change: then every decision needs both. */
export type OwnerGroups = readonly (readonly number[])[];

export function allOwners(groups: OwnerGroups): readonly number[] {
  return groups.length === 1 ? (groups[0] as readonly number[]) : [...new Set(groups.flat())];
}

/** Whether those that `has` knows are a majority of each group. */
export function isMajority(groups: OwnerGroups, has: (owner: number) => boolean): boolean {
  return groups.every((group) => countIn(group, has) >= quorumOf(group.length));
}

/**
 * Whether those that `has` knows share an owner with every majority, and so know of every decision. In a group of even size one
 * less than a majority is enough, so the key survives one more damaged record.
 */
export function meetsMajorities(groups: OwnerGroups, has: (owner: number) => boolean): boolean {
  return groups.every((group) => countIn(group, has) > group.length - quorumOf(group.length));
}

function countIn(group: readonly number[], has: (owner: number) => boolean): number {
  let count = 0;
  for (const owner of group) if (has(owner)) count++;
  return count;
}

/** Whether the same stores vote in the same groups. */
export function areSameGroups(one: OwnerGroups, other: OwnerGroups): boolean {
  return one === other || (one.length === other.length && one.every((group, at) => isSame(group, other[at])));
}

function isSame(group: readonly number[], other: readonly number[] = []): boolean {
  return group.length === other.length && group.every((store, at) => store === other[at]);
}

/**
 * The quorums that a scan needs. Only the voting stores know every decision, so a node counts only while it still runs the store
 * that the cluster map names. `nodeOf` returns `undefined` for any other store.
 */
export function scanQuorums(
  groups: OwnerGroups,
  nodeOf: (store: number) => NodeId | undefined,
): ResponseGroup[] {
  return groups.map((stores) => ({
    nodes: stores.flatMap((store) => nodeOf(store) ?? []),
    responses: quorumOf(stores.length),
  }));
}
