/**
 * Decides whether this node's store is ready to replace a lost one. The store is ready when it holds every committed write to its
 * linearizable keys. To ensure that, it must complete anti-entropy with the other acceptors after the cluster map has listed it as
 * the replacement (core/cluster-map/voting-stores.ts).
 */

import type { NodeContext } from '../context/node-context.ts';
import type { VotingStore } from '../core/cluster-map/cluster-map.ts';
import { isAwaitingVote } from '../core/cluster-map/voting-stores.ts';
import { quorumOf } from '../core/consistency-level.ts';
import type { NodeId } from '../core/identity.ts';
import { type OwnerClass, stableClassOf } from '../core/layout/owner-class.ts';
import type { Peers } from '../membership/peers.ts';
import type { AntiEntropy } from '../repair/anti-entropy/anti-entropy.ts';

export interface StoreCatchUpDependencies extends Pick<NodeContext, 'self' | 'layout' | 'store'> {
  readonly peers: Peers;
  readonly pairs: AntiEntropy['pairs'];
}

export class StoreCatchUp {
  readonly #deps: StoreCatchUpDependencies;
  #mapVersion = 0;
  /** The stores that this store has synced with, by owner class and node. */
  readonly #equal = new Map<string, number | undefined>();

  constructor(dependencies: StoreCatchUpDependencies) {
    this.#deps = dependencies;
  }

  /** Records a completed anti-entropy exchange with a peer. The whole exchange must have run under map version `mapVersion`. */
  compared(peer: NodeId, ownerClass: OwnerClass, mapVersion: number): void {
    if (mapVersion !== this.#mapVersion) this.#equal.clear();
    this.#mapVersion = mapVersion;
    this.#equal.set(`${ownerClass} ${peer}`, this.#deps.peers.link(peer).peer?.replicaId);
  }

  get isLevel(): boolean {
    const { self, store, layout } = this.#deps;
    if (!isAwaitingVote(layout.map, self, store.identity.replicaId) || this.uncompared.length > 0)
      return false;
    return [...this.#classes].every((ownerClass) => this.#knowsAll(ownerClass));
  }

  /** The other acceptors that this store has not yet synced with under the current map. */
  get uncompared(): readonly NodeId[] {
    const { layout, pairs } = this.#deps;
    const classes = this.#classes;
    const isPresent = layout.map.number === this.#mapVersion;
    const due = pairs().filter(
      ({ peer, replication: ownerClass }) =>
        classes.has(ownerClass) && !(isPresent && this.#equal.has(`${ownerClass} ${peer}`)),
    );
    return [...new Set(due.map(({ peer }) => peer))];
  }

  /** The owner classes of the linearizable buckets. */
  get #classes(): ReadonlySet<OwnerClass> {
    const { buckets } = this.#deps.layout.map.present;
    const linearizable = buckets.filter(({ conflictPolicy }) => conflictPolicy === 'linearizable');
    return new Set(linearizable.map(stableClassOf));
  }

  /**
   * Returns true if this store has synced with at least one member of every majority that may have committed a write. If it hasn't,
   * writes may be lost, and an operator has to accept that loss. With a replication factor of 1, there is no peer to sync with.
   */
  #knowsAll(ownerClass: OwnerClass): boolean {
    const { self, layout } = this.#deps;
    const { voters = [], lost } = layout.map;
    const byNode = new Map(voters.map((voter) => [voter.node, voter]));
    const isKnown = ({ node, store }: VotingStore): boolean =>
      this.#equal.get(`${ownerClass} ${node}`) === store;
    const isAccepted = ({ store, isGivenUp }: VotingStore): boolean =>
      isGivenUp === true || lost.includes(store);
    for (const partition of layout.heldPartitions(ownerClass, self)) {
      const owners = layout.ownersOf(ownerClass, partition).coordinatingReplicas;
      if (owners.length === 1 || !owners.includes(self)) continue;
      const forgotten = owners.flatMap((node) => byNode.get(node) ?? []).filter((voter) => !isKnown(voter));
      if (forgotten.length >= quorumOf(owners.length) && !forgotten.every(isAccepted)) return false;
    }
    return true;
  }
}
