/** Who votes on which linearizable keys now: the cluster map expressed in data stores. */

import type { ClusterMap, VotingStore } from '../core/cluster-map/cluster-map.ts';
import { type KeyPartition, votingGroups } from '../core/cluster-map/voting-stores.ts';
import type { NodeId } from '../core/identity.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import type { OwnerGroups } from '../core/linearizable/owner-groups.ts';
import type { ClusterLayout } from '../layout/cluster-layout.ts';

/** The parts of the layout that are needed here. `ClusterLayout` in production. */
export interface VotedLayout extends Pick<ClusterLayout, 'ownersOf'> {
  readonly map: Pick<ClusterMap, 'voters' | 'roundsFrom'>;
}

export class VotingOwners {
  readonly #layout: VotedLayout;
  /** The map from which the other fields were derived. */
  #map: VotedLayout['map'] | undefined;
  #voters: ReadonlyMap<NodeId, VotingStore> = new Map();
  #nodes: ReadonlyMap<number, NodeId> = new Map();
  readonly #groups = new Map<readonly (readonly NodeId[])[], OwnerGroups>();

  constructor(layout: VotedLayout) {
    this.#layout = layout;
  }

  /** The basis of all answers. It is the same object as long as nothing changes. */
  get map(): object {
    return this.#layout.map;
  }

  /** Whether the map names any voters. */
  get areNamed(): boolean {
    return this.#layout.map.voters !== undefined;
  }

  /** Leaders may only take greater rounds than this. */
  get roundsFrom(): number {
    return this.#layout.map.roundsFrom ?? 0;
  }

  /** Returns the same object every time under one map. */
  groupsOf({ replication, partition }: KeyPartition): OwnerGroups {
    this.#follow();
    // The layout gives all partitions with the same owners the same object.
    const owners = this.#layout.ownersOf(stableOwnerClass(replication), partition).groups;
    let groups = this.#groups.get(owners);
    if (groups === undefined) {
      groups = votingGroups(owners, this.#voters);
      this.#groups.set(owners, groups);
    }
    return groups;
  }

  /** The nodes that may lead: the present owners. Normally the first one does. */
  replicasOf({ replication, partition }: KeyPartition): readonly NodeId[] {
    return this.#layout.ownersOf(stableOwnerClass(replication), partition).coordinatingReplicas;
  }

  /** `undefined`: the store is lost. */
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
