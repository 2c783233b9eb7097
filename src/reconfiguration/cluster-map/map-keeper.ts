/**
 * Stores and adopts new cluster maps, and serves peers' requests about maps.
 *
 * The node serves no requests while a map is being stored. Every write accepted under the old map therefore precedes the new map in
 * the log. After a crash, the node never restarts with a map that is older than one it has already used.
 */

import type { ClusterLayout } from '../../config/cluster-layout.ts';
import { type ClusterMap, decodeMap, encodeMap } from '../../core/cluster-map/cluster-map.ts';
import { ReplicaError_Kind } from '../../gen/kindred/peer/v1/peer.ts';
import { replicaError } from '../../peer-link/peer-calls.ts';
import type { PeerCallHandlers } from '../../peer-link/served-calls.ts';
import type { IdentityStore } from '../../storage/stores/identity-store.ts';
import { MapVoter, type MapVoterDependencies } from './map-voter.ts';

export interface MapKeeperDependencies extends Pick<MapVoterDependencies, 'storeOf'> {
  readonly layout: Pick<ClusterLayout, 'self' | 'map' | 'holdCalls' | 'adopt'>;
  readonly identity: Pick<IdentityStore, 'replicaId' | 'mapVotes' | 'saveMapVotes' | 'saveClusterMap'>;
  /** Does the slow work needed to adopt a map, before requests are paused. Also called for proposed maps that may not be chosen. */
  readonly prepare: (map: ClusterMap) => Promise<void> | void;
  /** Deletes data that must be gone before `map` is adopted. Requests are paused while it runs. Rejects with EngineError. */
  readonly dropObsolete: (map: ClusterMap) => Promise<void>;
}

export class MapKeeper {
  readonly voter: MapVoter;
  readonly #deps: MapKeeperDependencies;
  /** The newest known map, which may not be stored yet. */
  #newest: ClusterMap;
  #taking: Promise<void> | undefined;

  constructor(dependencies: MapKeeperDependencies) {
    this.#deps = dependencies;
    const { layout, identity, storeOf } = dependencies;
    this.#newest = layout.map;
    this.voter = new MapVoter({ self: layout.self.id, identity, storeOf, map: () => layout.map });
  }

  /**
   * Resolves when the node has adopted this map or a newer one. If the disk fails, the promise rejects and requests stay paused.
   * The map must belong to this cluster.
   */
  async take(map: ClusterMap): Promise<void> {
    const { number } = map;
    if (!this.#isOfThisCluster(map))
      throw new Error(`map ${number} belongs to another cluster, ${map.clusterId}`);
    if (number > 1 && number === this.#newest.number && encodeMap(map) !== encodeMap(this.#newest)) {
      throw new Error(`two different cluster maps have version ${number}`);
    }
    if (number > this.#newest.number) this.#newest = map;
    while (this.#deps.layout.map.number < number) {
      this.#taking ??= this.#takeNewest().finally(() => {
        this.#taking = undefined;
      });
      await this.#taking;
    }
  }

  /** Returns the handlers for peer requests. */
  calls(): Required<Pick<PeerCallHandlers, 'tellMap' | 'voteOnMap'>> {
    return {
      tellMap: async ({ map: text }) => {
        if (text !== '') {
          const map = decodeMap(text);
          if (map === undefined || !this.#isOfThisCluster(map)) {
            return replicaError(
              ReplicaError_Kind.KIND_INVALID,
              'the map is invalid or belongs to another cluster',
            );
          }
          await this.take(map);
        }
        return { $case: 'toldMap', value: { map: encodeMap(this.#deps.layout.map) } };
      },
      voteOnMap: async (call) => {
        const proposed = call.map === '' ? undefined : decodeMap(call.map);
        if (call.map !== '' && proposed?.number !== call.number) {
          return replicaError(
            ReplicaError_Kind.KIND_INVALID,
            `the proposal is not a valid cluster map with version ${call.number}`,
          );
        }
        const objection = proposed && this.voter.objectionTo(proposed);
        if (objection !== undefined) return replicaError(ReplicaError_Kind.KIND_INVALID, objection);
        if (proposed?.number === this.#newest.number + 1) void this.#prepareEarly(proposed);
        return { $case: 'mapVote', value: await this.voter.vote(call) };
      },
    };
  }

  /** Prepares for a proposed map early, because peers that adopt the map first must wait for this node to adopt it too. */
  async #prepareEarly(map: ClusterMap): Promise<void> {
    try {
      await this.#deps.prepare(map);
    } catch {
      // If the map is chosen, `take` runs the preparation again and reports the error.
    }
  }

  #isOfThisCluster({ clusterId, partitions }: ClusterMap): boolean {
    const own = this.#deps.layout.map;
    return clusterId === own.clusterId && partitions === own.partitions;
  }

  async #takeNewest(): Promise<void> {
    const { layout, identity, prepare, dropObsolete } = this.#deps;
    await prepare(this.#newest);
    const map = this.#newest;
    // Pause requests before queuing the map for the disk. Otherwise a write accepted under the old map could be stored after the
    // new map.
    layout.holdCalls(map.number);
    await dropObsolete(map);
    await identity.saveClusterMap(encodeMap(map));
    layout.adopt(map);
  }
}
