import type { NodeId, PartitionId } from '../identity.ts';

export interface CopyCounts {
  partitionsDone: number;
  records: number;
  bytes: number;
}

export interface CopyRequest {
  /** The partitions to copy. Completed ones are removed, so that a later attempt can resume. */
  readonly missing: Set<PartitionId>;
  /** Progress counters, which are updated during the copy. */
  readonly counts: CopyCounts;
  /** Returns a partition's replica sets, one for each owner class that is being copied. */
  readonly ownersOf: (partition: PartitionId) => readonly (readonly NodeId[])[];
  /**
   * True if the node has no keys yet, because it is joining or has lost its store. Such a node may copy faster, because no quorum
   * depends on its responses.
   */
  readonly isUrgent: boolean;
  /** If true, the copy continues on a low disk, and stops only when the disk is full. See `mayCopyIntoReserve`. */
  readonly mayUseReserve?: boolean;
}

export interface ReachableNodes {
  isUp(node: NodeId): boolean;
  latencyMs(node: NodeId): number;
}

/** A node counts as nearby if its latency is at most this multiple of the lowest latency. */
const nearFactor = 3;

/**
 * Returns the nodes to copy a partition from, in order of preference. `owners` has the current replica set of
 * each owner class that is being copied. Nodes that are in every set are preferred. Low-latency nodes come
 * first. Their order rotates by partition, so that no single node has to send all the data and slow down its
 * own clients.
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
