/**
 * Decides whether a node may adopt a newer cluster map from a nonmember. A node needs to do this to find its cluster again if every
 * member that it knows of has been replaced. The risk is that the nonmember belongs to another cluster with the same ID, or to a
 * clone of this cluster. Adopting that cluster's map would overwrite this cluster's members, buckets and permissions.
 */

import { type ClusterMap, memberIdsOf } from '../../core/cluster-map/cluster-map.ts';
import type { NodeId } from '../../core/identity.ts';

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
  const members = memberIdsOf(offered);
  if (offered.partitions !== node.map.partitions || !members.includes(stranger)) return false;
  const isFresh = node.isNewStore && node.map.number === 1;
  // If any member is reachable, ignore the nonmember and get new maps from that member. A node with a new store is an exception,
  // because the members that it can reach may all have been wiped too.
  if (offered.origin === node.map.origin) return isFresh || !node.isAnyMemberUp;
  // A map's origin is the configuration that the cluster was created from, including the members' addresses. The two origins may
  // therefore differ if this node was wiped and also moved to a new address.
  return isFresh && !node.hasMetMember && !node.isAnyMemberUp && members.includes(node.self);
}
