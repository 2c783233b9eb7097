/**
 * Decides whether this node's store may take the place of a lost one. It may if it holds everything that was ever decided about
 * its linearizable keys. That is the case after it was compared with the other owners under the map that names it
 * (core/layout/voting-stores.ts).
 */

import type { ClusterMap, VotingStore } from '../core/cluster-map/cluster-map.ts';
import { isAwaitingVote } from '../core/cluster-map/voting-stores.ts';
import { quorumOf } from '../core/coordinator/consistency-level.ts';
import type { NodeId } from '../core/identity.ts';

export interface StoreCatchUpDependencies {
  readonly self: NodeId;
  /** The replica id of this node's store. */
  readonly store: number;
  readonly map: () => Pick<ClusterMap, 'number' | 'present' | 'voters' | 'lost'>;
  /** Other nodes that own keys together with this node, for each number of copies. */
  readonly pairs: () => readonly { readonly peer: NodeId; readonly replication: number }[];
  /** The owners of each partition that this node owns. */
  readonly ownersOf: (replication: number) => Iterable<readonly NodeId[]>;
  /** The replica id of a node's present store. */
  readonly storeOf: (node: NodeId) => number | undefined;
}

export class StoreCatchUp {
  readonly #deps: StoreCatchUpDependencies;
  #mapNumber = 0;
  /** The stores that were made equal with this one, by number of copies and node. */
  readonly #equal = new Map<string, number | undefined>();

  constructor(dependencies: StoreCatchUpDependencies) {
    this.#deps = dependencies;
  }

  /** Everything that this node shares with a peer was made equal by a comparison that began and ended under this map. */
  compared(peer: NodeId, replication: number, mapNumber: number): void {
    if (mapNumber !== this.#mapNumber) this.#equal.clear();
    this.#mapNumber = mapNumber;
    this.#equal.set(`${replication} ${peer}`, this.#deps.storeOf(peer));
  }

  get isLevel(): boolean {
    const { self, store, map } = this.#deps;
    if (!isAwaitingVote(map(), self, store) || this.uncompared.length > 0) return false;
    return [...this.#copies].every((replication) => this.#knowsAll(replication));
  }

  /** The other owners of linearizable keys that this store was not compared with under the present map. */
  get uncompared(): readonly NodeId[] {
    const { map, pairs } = this.#deps;
    const copies = this.#copies;
    const isPresent = map().number === this.#mapNumber;
    const due = pairs().filter(
      ({ peer, replication }) =>
        copies.has(replication) && !(isPresent && this.#equal.has(`${replication} ${peer}`)),
    );
    return [...new Set(due.map(({ peer }) => peer))];
  }

  /** The numbers of copies of linearizable buckets. */
  get #copies(): ReadonlySet<number> {
    const { buckets } = this.#deps.map().present;
    const agreed = buckets.filter(({ conflictPolicy }) => conflictPolicy === 'linearizable');
    return new Set(agreed.map(({ replication }) => replication));
  }

  /**
   * Whether this store was compared with owners of which at least one took part in every majority that may have decided
   * something. If not, somebody has to accept that it is lost. With a single copy there is nobody to ask.
   */
  #knowsAll(replication: number): boolean {
    if (replication === 1) return true;
    const { map, ownersOf } = this.#deps;
    const { voters = [], lost } = map();
    const byNode = new Map(voters.map((voter) => [voter.node, voter]));
    const isKnown = ({ node, store }: VotingStore): boolean =>
      this.#equal.get(`${replication} ${node}`) === store;
    const isAccepted = ({ store, isGivenUp }: VotingStore): boolean =>
      isGivenUp === true || lost.includes(store);
    for (const owners of ownersOf(replication)) {
      const forgotten = owners.flatMap((node) => byNode.get(node) ?? []).filter((voter) => !isKnown(voter));
      if (forgotten.length >= quorumOf(owners.length) && !forgotten.every(isAccepted)) return false;
    }
    return true;
  }
}
