/** Tells a member that has left in an orderly way from one that the cluster has removed without its data. */

import type { NodeId } from '../identity.ts';
import type { ClusterMap } from './cluster-map.ts';

/**
 * Whether the cluster is certain to have all the data of a node that `map` no longer names. `before` is the node's previous map.
 * The cluster waits for a leaving member in every phase unless the member was declared lost. So a node that has skipped a map
 * cannot know that the cluster waited for it.
 */
export function hasTransferredAllData(node: NodeId, map: ClusterMap, before: ClusterMap): boolean {
  return map.number === before.number + 1 && before.change?.without?.includes(node) !== true;
}
