/**
 * Decides whether a node may adopt a newer cluster map from a nonmember. This lets a node find its cluster after all the members
 * that it knows were replaced. But the nonmember may belong to another cluster with the same ID, or to a clone of this one, and
 * adopting its map would replace this cluster's members, buckets and permissions.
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
  // A node that can reach a member gets new maps from that member. A new store is an exception, because the members that it can
  // reach may all have been wiped too.
  if (offered.origin === node.map.origin) return isFresh || !node.isAnyMemberUp;
  // The origin includes the members' addresses, so it may differ if this node was both wiped and moved.
  return isFresh && !node.hasMetMember && !node.isAnyMemberUp && members.includes(node.self);
}
