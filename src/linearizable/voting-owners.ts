/** Derives from the cluster map which stores are the acceptors of each partition. */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import type { AcceptorGroups } from '../core/cluster-map/acceptor-groups.ts';
import type { ClusterMap, VotingStore } from '../core/cluster-map/cluster-map.ts';
import { type KeyPartition, votingGroups } from '../core/cluster-map/voting-stores.ts';
import type { NodeId } from '../core/identity.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import type { Placement } from '../core/layout/placement.ts';

export interface VotedLayout extends Pick<ClusterLayout, 'ownersOf'> {
  readonly map: Pick<ClusterMap, 'voters' | 'roundsFrom'>;
  readonly leadersFor: (ownerClass: OwnerClass) => Pick<Placement, 'replicas'>;
}

export class VotingOwners {
  readonly #layout: VotedLayout;
  #map: VotedLayout['map'] | undefined;
  #voters: ReadonlyMap<NodeId, VotingStore> = new Map();
  #nodes: ReadonlyMap<number, NodeId> = new Map();
  readonly #groups = new Map<readonly (readonly NodeId[])[], AcceptorGroups>();

  constructor(layout: VotedLayout) {
    this.#layout = layout;
  }

  /** The current map. Callers can compare it by identity to detect changes. */
  get map(): object {
    return this.#layout.map;
  }

  /** True if the map lists any voting stores. */
  get areNamed(): boolean {
    return this.#layout.map.voters !== undefined;
  }

  /** The exclusive lower bound for ballots. */
  get roundsFrom(): number {
    return this.#layout.map.roundsFrom ?? 0;
  }

  /** Returns the partition's acceptors. The result is the same object for as long as the map is unchanged. */
  groupsOf({ ownerClass, partition }: KeyPartition): AcceptorGroups {
    this.#follow();
    // The layout returns the same object for all partitions with the same replicas.
    const owners = this.#layout.ownersOf(ownerClass, partition).groups;
    let groups = this.#groups.get(owners);
    if (groups === undefined) {
      groups = votingGroups(owners, this.#voters);
      this.#groups.set(owners, groups);
    }
    return groups;
  }

  /**
   * Returns the current replicas, which are the nodes that may lead. The first replica is normally the
   * leader.
   */
  replicasOf({ ownerClass, partition }: KeyPartition): readonly NodeId[] {
    return this.#layout.leadersFor(ownerClass).replicas(partition);
  }

  /** Returns the node that hosts a store, or `undefined` if the store has been lost. */
  nodeOf(store: number): NodeId | undefined {
    this.#follow();
    return this.#nodes.get(store);
  }

  #follow(): void {
    const { map } = this.#layout;
    if (this.#map === map) return;
    this.#map = map;
    const voters = map.voters ?? [];
    this.#voters = new Map(voters.map((voter) => [voter.node, voter]));
    this.#nodes = new Map(
      voters.flatMap(({ node, store, next }) => [
        [store, node] as const,
        ...(next === undefined ? [] : [[next, node] as const]),
      ]),
    );
    this.#groups.clear();
  }
}
