import type { NodeId } from '../identity.ts';
import type { ClusterMap } from './cluster-map.ts';

/**
 * Returns true if a removed node is known to have transferred all its data. `map` no longer lists the node,
 * and `before` is the node's previous map. Every phase waits for a leaving member to finish its work, unless
 * the member was declared lost. A node that has skipped a map can't tell whether it was declared lost, so the
 * result is false.
 */
export function hasTransferredAllData(node: NodeId, map: ClusterMap, before: ClusterMap): boolean {
  return map.number === before.number + 1 && before.change?.without?.includes(node) !== true;
}
