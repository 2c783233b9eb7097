/**
 * Describes where a partition's replicas are, relative to this node and the leader region. In a cluster
 * without regions, every replica counts as being in the leader region, with a round-trip time of 0.
 */

import { allAcceptors } from '../core/cluster-map/acceptor-groups.ts';
import type { KeyPartition } from '../core/cluster-map/voting-stores.ts';
import type { NodeId } from '../core/identity.ts';
import type { VotingOwners } from './voting-owners.ts';

export interface PartitionRegionsDependencies {
  readonly self: NodeId;
  readonly owners: Pick<VotingOwners, 'replicasOf' | 'groupsOf' | 'nodeOf'>;
  readonly regionOf: (node: NodeId) => string | undefined;
  /** Returns the measured round-trip time to a node's region, or 0 for a node in the local region. */
  readonly roundTripMs: (node: NodeId) => number;
  /** See `AcceptorClient.isResponding`. */
  readonly isResponding: (node: NodeId) => boolean;
}

export class PartitionRegions {
  readonly #deps: PartitionRegionsDependencies;

  constructor(dependencies: PartitionRegionsDependencies) {
    this.#deps = dependencies;
  }

  get hasRegions(): boolean {
    return this.#deps.regionOf(this.#deps.self) !== undefined;
  }

  /**
   * Returns the extra time to add to the partition's timeouts for latency between regions. It equals two
   * round trips to the farthest acceptor.
   */
  allowanceMs(place: KeyPartition): number {
    if (!this.hasRegions) return 0;
    const { owners, roundTripMs } = this.#deps;
    let farthestMs = 0;
    for (const store of allAcceptors(owners.groupsOf(place))) {
      const node = owners.nodeOf(store);
      if (node !== undefined) farthestMs = Math.max(farthestMs, roundTripMs(node));
    }
    return 2 * farthestMs;
  }

  /** Returns the round-trip time to the node's region, or infinity if the node isn't responding. */
  distanceMs(node: NodeId): number {
    const { self, roundTripMs, isResponding } = this.#deps;
    if (!this.hasRegions || node === self) return 0;
    return isResponding(node) ? roundTripMs(node) : Number.POSITIVE_INFINITY;
  }

  /**
   * Returns true if the node is in another region and has stopped responding. Checking the connection isn't
   * enough, because it stays open for several seconds after the link fails.
   */
  isSilentRemote(node: NodeId): boolean {
    const { self, regionOf, isResponding } = this.#deps;
    return regionOf(node) !== regionOf(self) && !isResponding(node);
  }

  /** Returns true if the node is in the same region as the partition's first replica. */
  isInLeaderRegion(node: NodeId, place: KeyPartition): boolean {
    if (!this.hasRegions) return true;
    const { owners, regionOf } = this.#deps;
    return regionOf(node) === regionOf(owners.replicasOf(place)[0] as NodeId);
  }

  /** Returns true if this node can't reach any of the partition's replicas in the leader region. */
  isCutOff(place: KeyPartition): boolean {
    if (!this.hasRegions) return false;
    const { self, owners, isResponding } = this.#deps;
    return !owners
      .replicasOf(place)
      .some((node) => this.isInLeaderRegion(node, place) && (node === self || isResponding(node)));
  }

  /**
   * Returns the responsive replicas that are outside both the local region and the leader region. They may be
   * able to reach the leader region when this node can't.
   */
  bystandersOf(place: KeyPartition): readonly NodeId[] {
    const { self, owners, regionOf, isResponding } = this.#deps;
    return owners
      .replicasOf(place)
      .filter((node) => regionOf(node) !== regionOf(self) && !this.isInLeaderRegion(node, place))
      .filter(isResponding);
  }

  /**
   * Returns the candidate that should lead. This is the first candidate in the leader region. If that region
   * has none, it is the first candidate in the region with the most replicas. All nodes make the same choice,
   * because competing elections are slow across regions.
   */
  preferred(candidates: readonly NodeId[], place: KeyPartition): NodeId | undefined {
    const { owners, regionOf } = this.#deps;
    const copiesNear = (node: NodeId): number =>
      owners.replicasOf(place).filter((replica) => regionOf(replica) === regionOf(node)).length;
    return (
      candidates.find((node) => this.isInLeaderRegion(node, place)) ??
      candidates.toSorted((a, b) => copiesNear(b) - copiesNear(a))[0]
    );
  }
}
