/** The rules that decide whether a node may keep using its data directory. */

import { type ClusterMap, hasTransferredAllData } from '../../core/cluster-map/cluster-map.ts';
import type { NodeId } from '../../core/identity.ts';

/** A store's current replica ID, and its ID before it was copied or rolled back (0 if the ID has never changed). */
export interface StoreIds {
  readonly replicaId: number;
  readonly formerReplicaId: number;
}

/** Whether the cluster has declared a store lost. A lost store's data must never be reused, even under a new replica ID. */
export function isLost(
  { lost }: Pick<ClusterMap, 'lost'>,
  { replicaId, formerReplicaId }: StoreIds,
): boolean {
  return lost.includes(replicaId) || lost.includes(formerReplicaId);
}

/**
 * Checks whether a node must stop using its store after the cluster map changes from `before` to `map`.
 * Returns the reason, or `undefined` if there is none.
 */
export function exclusionBy(
  map: ClusterMap,
  before: ClusterMap,
  node: { readonly id: NodeId; readonly isMember: boolean; readonly store: StoreIds },
): 'lost' | 'removed' | undefined {
  if (node.isMember) return isLost(map, node.store) ? 'lost' : undefined;
  // A node that has left cleanly exits without an error.
  return hasTransferredAllData(node.id, map, before) ? undefined : 'removed';
}

/**
 * Whether a node must discard its store and rebuild it, after a peer has rejected the store as outdated.
 *
 * The result is false if the cluster has declared the store lost. If several lost stores automatically restarted empty, they could
 * form a quorum that reports existing keys as absent. The result is also false if the peer has a newer cluster map than this node,
 * because that map may declare the store lost.
 */
export function mustDiscard(
  map: Pick<ClusterMap, 'number' | 'lost'>,
  own: StoreIds,
  peerMapVersion: number,
): boolean {
  return peerMapVersion <= map.number && !isLost(map, own);
}

/** Returns the nodes that must approve this node's store before it can serve requests, and log text that explains the wait. */
export function approversOf(
  store: { readonly former: object | undefined; readonly layoutWitnesses: readonly NodeId[] },
  layout: { readonly sharingNodes: ReadonlySet<NodeId> },
): { readonly approvers: ReadonlySet<NodeId>; readonly assessment: string } {
  if (store.former === undefined && store.layoutWitnesses.length > 0) {
    return {
      approvers: new Set(store.layoutWitnesses),
      assessment:
        'are up with the same configuration. This node has no data and was started with a different layout than before, which a node ' +
        'with data would reject. If they do not start, stop all nodes and undo the change to members, zones, weights or replication',
    };
  }
  return {
    approvers: store.former === undefined ? new Set() : layout.sharingNodes,
    assessment:
      'have confirmed that its data, which was written under another replica ID, does not predate garbage-collected deletions. If one of them ' +
      'is permanently down, stop this node and restart it with an empty data directory',
  };
}
