/**
 * Derives two facts from a node's successful anti-entropy exchanges: its replication lag, and whether a store that started empty may
 * serve reads. An exchange proves that this node holds everything that the peer held when the exchange *started*.
 *
 * Invariant (test/property/region-proofs.test.ts): suppose that `provenSince` returns time T. This node then
 * holds every write that any majority of the replicas held at T. T is the latest time for which the exchanges
 * prove this.
 */

import { quorumOf } from '../../core/consistency-level.ts';
import type { NodeId } from '../../core/identity.ts';

/**
 * Maps each peer to the start time of its latest exchange with this node, for one owner class. The time is
 * `unproven` if the peer's store was still syncing during every exchange so far. Such a store may lack writes
 * that the peer's previous store acknowledged.
 */
export type Proofs = ReadonlyMap<NodeId, number>;

export const unproven: number = Number.NEGATIVE_INFINITY;

/** A partition's replicas by region. */
export type RegionReplicas = ReadonlyMap<string, readonly NodeId[]>;

/**
 * Returns the latest time T up to which this node is known to have every write that a majority of `replicas`
 * held. Every majority of `replicas` must include a peer whose latest exchange started at or after T.
 */
export function provenSince(replicas: readonly NodeId[], proofs: Proofs): number {
  const earliestFirst = replicas.map((replica) => proofs.get(replica) ?? unproven);
  earliestFirst.sort((a, b) => (a < b ? -1 : a > b ? 1 : 0));
  // The worst case is the majority with the oldest exchanges. One member of that majority is enough, so use
  // its most recent exchange.
  return earliestFirst[quorumOf(replicas.length) - 1] ?? unproven;
}

/**
 * Returns true if a store that started empty may serve reads of a partition. Either of these conditions is
 * sufficient:
 * - The store has synced with a majority of one region's replicas. Only replicas that already serve reads
 *   count.
 * - The store has synced with all other replicas. A new cluster relies on this condition.
 */
export function isPartitionSynced(replicas: RegionReplicas, self: NodeId, proofs: Proofs): boolean {
  const regions = [...replicas.values()];
  const isServing = (node: NodeId): boolean => (proofs.get(node) ?? unproven) > unproven;
  return (
    regions.some((nodes) => nodes.filter(isServing).length >= quorumOf(nodes.length)) ||
    regions.every((nodes) => nodes.every((node) => node === self || proofs.has(node)))
  );
}

/** How a cluster map places a bucket. `replicas` is an opaque value that is identical for equal placements. */
export interface PlacedBucket<Class> {
  readonly ownerClass: Class;
  readonly replicas: unknown;
}

/**
 * Returns the proofs that remain valid under a new cluster map. A bucket keeps its proofs unless its replicas
 * have changed. A new bucket inherits the proofs of all earlier exchanges, because it had no keys when they
 * ran. A class gets the proofs that hold for all of its buckets.
 */
export function carriedProofs<Class>(
  proofs: ReadonlyMap<Class, Proofs>,
  before: ReadonlyMap<string, PlacedBucket<Class>>,
  after: ReadonlyMap<string, PlacedBucket<Class>>,
): Map<Class, Proofs> {
  const latest = new Map<NodeId, number>();
  for (const ofClass of proofs.values()) {
    for (const [peer, sinceMs] of ofClass) latest.set(peer, Math.max(sinceMs, latest.get(peer) ?? unproven));
  }
  const carried = new Map<Class, Proofs>();
  for (const [name, { ownerClass, replicas }] of after) {
    const old = before.get(name);
    const kept =
      old === undefined ? latest : old.replicas === replicas ? proofs.get(old.ownerClass) : undefined;
    const ofBucket: Proofs = kept ?? new Map();
    carried.set(ownerClass, commonProofs(ofBucket, carried.get(ownerClass) ?? ofBucket));
  }
  return carried;
}

function commonProofs(one: Proofs, other: Proofs): Proofs {
  const common = new Map<NodeId, number>();
  for (const [peer, sinceMs] of one) {
    const otherMs = other.get(peer);
    if (otherMs !== undefined) common.set(peer, Math.min(sinceMs, otherMs));
  }
  return common;
}
