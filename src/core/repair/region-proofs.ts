/**
 * Derives two facts from a node's successful anti-entropy exchanges: its replication lag, and whether a store that started empty may
 * serve reads. An exchange proves that this node holds everything that the peer held when the exchange *started*.
 *
 * Invariant (test/property/region-proofs.test.ts): if `provenSince` returns a time, this node holds every write that any majority of
 * the replicas held at that time, and the exchanges don't prove this for any later time.
 */

import { quorumOf } from '../coordinator/consistency-level.ts';
import type { NodeId } from '../identity.ts';

/**
 * For each peer, the start time of the latest exchange for one owner class. The time is `unproven` if the peer's store was still
 * syncing in all exchanges so far, because such a store may lack writes that its predecessor acknowledged.
 */
export type Proofs = ReadonlyMap<NodeId, number>;

export const unproven: number = Number.NEGATIVE_INFINITY;

/** A partition's replicas by region. */
export type RegionReplicas = ReadonlyMap<string, readonly NodeId[]>;

/** Returns the latest time since which this node has synced with at least one member of every majority of `replicas`. */
export function provenSince(replicas: readonly NodeId[], proofs: Proofs): number {
  const earliestFirst = replicas.map((replica) => proofs.get(replica) ?? unproven);
  earliestFirst.sort((a, b) => (a < b ? -1 : a > b ? 1 : 0));
  // The majority with the earliest times is the worst case, and the last of its members has the best proof.
  return earliestFirst[quorumOf(replicas.length) - 1] ?? unproven;
}

/**
 * Whether a store that started empty may serve a partition. It must have synced with a majority of one region's replicas that serve
 * reads themselves. Otherwise, as in a new cluster, it must have synced with all other replicas.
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
 * Returns the proofs that remain valid under a new cluster map. A bucket keeps its proofs unless its replicas have changed. Every
 * earlier exchange counts for a new bucket, because the peer held none of its keys then. A class gets the proofs that hold for all of
 * its buckets.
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
