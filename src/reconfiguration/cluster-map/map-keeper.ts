/**
 * Takes newer cluster maps: stores each one, and then makes the node serve by it. Also answers questions of peers about maps.
 *
 * The node serves no calls from the moment when a map is queued for the disk until it is stored. So in the log, everything that
 * was accepted under the old map comes before the new map. No crash can take the node back to an older map than it has served by.
 */

import { type ClusterMap, decodeMap, encodeMap } from '../../core/cluster-map/cluster-map.ts';
import { formatOfMap } from '../../core/cluster-map/map-format.ts';
import { ReplicaError_Kind } from '../../gen/kindred/peer/v1/peer.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';
import { replicaError } from '../../peer-link/peer-calls.ts';
import type { PeerCallHandlers } from '../../peer-link/served-calls.ts';
import type { IdentityStore } from '../../storage/stores/identity-store.ts';
import { MapVoter, type MapVoterDependencies } from './map-voter.ts';

export interface MapKeeperDependencies extends Pick<MapVoterDependencies, 'storeOf'> {
  readonly layout: Pick<ClusterLayout, 'self' | 'map' | 'holdCalls' | 'adopt'>;
  readonly identity: Pick<
    IdentityStore,
    'replicaId' | 'format' | 'mapVotes' | 'saveMapVotes' | 'saveClusterMap'
  >;
  /** Does what may take long, before calls are held. Also called for a map that is only voted on. */
  readonly prepare: (map: ClusterMap) => Promise<void> | void;
  /** Drops what must not be here when the node serves by this map. No call is served meanwhile. Rejects with EngineError. */
  readonly dropObsolete: (map: ClusterMap) => Promise<void>;
  /** The format of the store was raised. From now on greetings have to mention it. */
  readonly onFormatRaised: (format: number) => void;
}

export class MapKeeper {
  /** This node's votes, and the ballots that it may use. */
  readonly voter: MapVoter;
  readonly #deps: MapKeeperDependencies;
  /** The newest map that is known here. It may not be stored yet. */
  #newest: ClusterMap;
  #taking: Promise<void> | undefined;
  #format: number;

  constructor(dependencies: MapKeeperDependencies) {
    this.#deps = dependencies;
    const { layout, identity, storeOf } = dependencies;
    this.#newest = layout.map;
    this.#format = identity.format;
    this.voter = new MapVoter({ self: layout.self.id, identity, storeOf, map: () => layout.map });
  }

  /**
   * Resolves when the node serves by this map or a newer one. Rejects if the disk fails, and then no call is served any more.
   * Passing a map of another cluster is a bug of the caller.
   */
  async take(map: ClusterMap): Promise<void> {
    const { number } = map;
    if (!this.#isOfThisCluster(map)) throw new Error(`map ${number} is of cluster ${map.clusterId}`);
    if (number > 1 && number === this.#newest.number && encodeMap(map) !== encodeMap(this.#newest)) {
      throw new Error(`there are two cluster maps with number ${number}`);
    }
    if (number > this.#newest.number) this.#newest = map;
    while (this.#deps.layout.map.number < number) {
      this.#taking ??= this.#takeNewest().finally(() => {
        this.#taking = undefined;
      });
      await this.#taking;
    }
  }

  /** For peers. */
  calls(): Required<Pick<PeerCallHandlers, 'tellMap' | 'voteOnMap'>> {
    return {
      tellMap: async ({ map: text }) => {
        if (text !== '') {
          const map = decodeMap(text);
          if (map === undefined || !this.#isOfThisCluster(map)) {
            return replicaError(ReplicaError_Kind.KIND_INVALID, 'this is no map of the cluster');
          }
          await this.take(map);
        }
        return { $case: 'toldMap', value: { map: encodeMap(this.#deps.layout.map) } };
      },
      voteOnMap: async (call) => {
        const proposed = call.map === '' ? undefined : decodeMap(call.map);
        if (call.map !== '' && proposed?.number !== call.number) {
          return replicaError(ReplicaError_Kind.KIND_INVALID, `this is no cluster map ${call.number}`);
        }
        const objection = proposed && this.voter.objectionTo(proposed);
        if (objection !== undefined) return replicaError(ReplicaError_Kind.KIND_INVALID, objection);
        if (proposed?.number === this.#newest.number + 1) void this.#prepareEarly(proposed);
        const vote = await this.voter.vote(call);
        this.#tellFormat();
        return { $case: 'mapVote', value: vote };
      },
    };
  }

  /** Prepares early, because when others serve by the map, calls wait for this node. */
  async #prepareEarly(map: ClusterMap): Promise<void> {
    try {
      await this.#deps.prepare(map);
    } catch {
      // It fails again if the map is decided, and then somebody waits for it.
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
    // This and the queueing of the map are one synchronous step. A call that came in between would be accepted after the map.
    layout.holdCalls(map.number);
    await dropObsolete(map);
    await identity.saveClusterMap(encodeMap(map), formatOfMap(map));
    layout.adopt(map);
    this.#tellFormat();
  }

  #tellFormat(): void {
    const { format } = this.#deps.identity;
    if (format === this.#format) return;
    this.#format = format;
    this.#deps.onFormatRaised(format);
  }
}
