/** The nodes that a next owner asks for the records of a partition. */

import type { NodeId, PartitionId } from '../identity.ts';

export interface ReachableNodes {
  readonly isUp: (node: NodeId) => boolean;
  readonly latencyMs: (node: NodeId) => number;
}

/** A node whose answers take up to this many times as long as those of the nearest one counts as near, too. */
const nearFactor = 3;

/**
 * The nodes to ask, in order. `owners`: for each class of buckets that comes to the asking node, its present owners. Buckets with
 * fewer copies have fewer owners, so a node that owns everything is preferred, if there is one.
 *
 * Nodes that are about equally near take turns, by partition. Otherwise one of them would have to serve everything that is
 * copied, and its clients would notice.
 */
export function copySources(
  owners: readonly (readonly NodeId[])[],
  { isUp, latencyMs }: ReachableNodes,
  partition: PartitionId,
): readonly NodeId[] {
  const ofAll = owners[0]?.filter((node) => owners.every((replicas) => replicas.includes(node))) ?? [];
  const nodes = (ofAll.length > 0 ? ofAll : [...new Set(owners.flat())]).filter(isUp);
  const nearMs = nearFactor * Math.min(...nodes.map(latencyMs)) + 1;
  const near = nodes.filter((node) => latencyMs(node) <= nearMs);
  const far = nodes.filter((node) => latencyMs(node) > nearMs).sort((a, b) => latencyMs(a) - latencyMs(b));
  const first = partition % Math.max(1, near.length);
  return [...near.slice(first), ...near.slice(0, first), ...far];
}
