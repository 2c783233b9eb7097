/**
 * Acceptors are identified by their stores' replica IDs, not by node. A node with an empty disk has lost its promises and
 * acknowledged writes, so its new store has no vote until a cluster map lists it.
 */

import { quorumOf, type ResponseGroup } from '../consistency-level.ts';
import type { NodeId } from '../identity.ts';

/** The acceptors of a partition. There are two groups during a membership change, and a decision then needs a majority of each. */
export type AcceptorGroups = readonly (readonly number[])[];

export function allAcceptors(groups: AcceptorGroups): readonly number[] {
  return groups.length === 1 ? (groups[0] as readonly number[]) : [...new Set(groups.flat())];
}

/** Returns true if the acceptors that satisfy `has` form a majority of each group. */
export function isMajority(groups: AcceptorGroups, has: (acceptor: number) => boolean): boolean {
  return groups.every((group) => countIn(group, has) >= quorumOf(group.length));
}

/**
 * Returns true if the acceptors that satisfy `has` intersect every majority, and so have seen every committed write. In an
 * even-sized group, exactly half of the acceptors are enough. Reads can therefore tolerate one more corrupt record than if they
 * required a majority.
 */
export function meetsMajorities(groups: AcceptorGroups, has: (acceptor: number) => boolean): boolean {
  return groups.every((group) => countIn(group, has) > group.length - quorumOf(group.length));
}

function countIn(group: readonly number[], has: (acceptor: number) => boolean): number {
  let count = 0;
  for (const acceptor of group) if (has(acceptor)) count++;
  return count;
}

export function areSameGroups(one: AcceptorGroups, other: AcceptorGroups): boolean {
  return one === other || (one.length === other.length && one.every((group, at) => isSame(group, other[at])));
}

function isSame(group: readonly number[], other: readonly number[] = []): boolean {
  return group.length === other.length && group.every((store, at) => store === other[at]);
}

/**
 * Returns the quorums that a scan needs. Only voting stores are guaranteed to have seen every committed write. A node therefore
 * counts toward a quorum only if its current store is the one in the cluster map. `nodeOf` returns `undefined` for any other store.
 */
export function scanQuorums(
  groups: AcceptorGroups,
  nodeOf: (store: number) => NodeId | undefined,
): ResponseGroup[] {
  return groups.map((stores) => ({
    nodes: stores.flatMap((store) => nodeOf(store) ?? []),
    responses: quorumOf(stores.length),
  }));
}
