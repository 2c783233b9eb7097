/** Describes a copy of whole partitions, and chooses the nodes to copy them from. */

import type { NodeId, PartitionId } from '../identity.ts';

export interface CopyCounts {
  partitionsDone: number;
  records: number;
  bytes: number;
}

export interface CopyRequest {
  /** The partitions to copy. Complete ones are removed, so that another attempt can resume. */
  readonly missing: Set<PartitionId>;
  /** Updated during the copy. */
  readonly counts: CopyCounts;
  /** The nodes that hold a partition, for each wanted class of buckets. */
  readonly ownersOf: (partition: PartitionId) => readonly (readonly NodeId[])[];
  /** Whether the node lacks all of its keys, because it joins or has lost its store. No quorum waits for it then. */
  readonly isUrgent: boolean;
}

export interface ReachableNodes {
  isUp(node: NodeId): boolean;
  latencyMs(node: NodeId): number;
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
  peers: ReachableNodes,
  partition: PartitionId,
): readonly NodeId[] {
  const latencyMs = (node: NodeId): number => peers.latencyMs(node);
  const ofAll = owners[0]?.filter((node) => owners.every((replicas) => replicas.includes(node))) ?? [];
  const nodes = (ofAll.length > 0 ? ofAll : [...new Set(owners.flat())]).filter((node) => peers.isUp(node));
  const nearMs = nearFactor * Math.min(...nodes.map(latencyMs)) + 1;
  const near = nodes.filter((node) => latencyMs(node) <= nearMs);
  const far = nodes.filter((node) => latencyMs(node) > nearMs).sort((a, b) => latencyMs(a) - latencyMs(b));
  const first = partition % Math.max(1, near.length);
  return [...near.slice(first), ...near.slice(0, first), ...far];
}
