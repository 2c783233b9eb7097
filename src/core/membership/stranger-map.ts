/**
 * Whether a node may adopt a newer cluster map from a node that it does not accept as a member. That is how a node finds its
 * cluster after all the members it knows were replaced. But the stranger may belong to another cluster with the same id, or to a
 * clone of this one, and adopting its map would replace this cluster's members, buckets and permissions.
 */

import { type ClusterMap, membersOf } from '../cluster-map/cluster-map.ts';
import type { NodeId } from '../identity.ts';

type KnownMap = Pick<ClusterMap, 'number' | 'origin' | 'partitions' | 'present' | 'change'>;

export interface NodeSituation {
  readonly self: NodeId;
  readonly map: KnownMap;
  /** Whether this process created the store. */
  readonly isNewStore: boolean;
  /** Whether the store has ever been in contact with another member. */
  readonly hasMetMember: boolean;
  readonly isAnyMemberUp: boolean;
}

export function mayAdoptMap(node: NodeSituation, stranger: NodeId, offered: KnownMap): boolean {
  const members = membersOf(offered).map(({ id }) => id);
  if (offered.partitions !== node.map.partitions || !members.includes(stranger)) return false;
  const isFresh = node.isNewStore && node.map.number === 1;
  // A node that reaches its own cluster gets new maps from there. Several emptied nodes may only have found each other.
  if (offered.origin === node.map.origin) return isFresh || !node.isAnyMemberUp;
  // The origin includes addresses, so it differs for an emptied node that has also moved.
  return isFresh && !node.hasMetMember && !node.isAnyMemberUp && members.includes(node.self);
}
