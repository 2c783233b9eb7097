/**
 * Decides which node to ask for the leader of a key. Normally the first owner of a partition leads it. A node that does not lead
 * names the leader. If the leader cannot be reached, or is silent for a second, another owner is asked to take its place.
 */

import type { KeyPartition } from '../core/cluster-map/voting-stores.ts';
import type { NodeId } from '../core/identity.ts';
import { PartitionTable } from '../core/layout/partition-table.ts';
import type { KnownLeader } from '../core/linearizable/leadership.ts';
import type { Env } from '../env/env.ts';

export interface LeaderRoutesDependencies {
  readonly env: Pick<Env, 'clock' | 'random'>;
  readonly self: NodeId;
  readonly replicasOf: (place: KeyPartition) => readonly NodeId[];
  readonly isUp: (node: NodeId) => boolean;
}

/** The node to ask. */
export interface LeaderRoute {
  readonly node: NodeId;
  /** The round of a leader that was found dead, whose place the node may take. 0: none was. */
  readonly replaces: number;
  /** The node has to pass the operation on, because only that node reaches the leader. */
  readonly relay: boolean;
  /** With `relay`: the round of that leader. */
  readonly relayedRound?: number;
}

interface Known {
  /** The leader, as far as this node knows. */
  leader: NodeId | undefined;
  round: number;
  /** The node that has named the leader. */
  namedBy: NodeId | undefined;
}

/** A node has said that it cannot lead a partition. */
interface Unable {
  /** It is not asked until then. */
  readonly untilMs: number;
  /** The newest round that was known then. */
  readonly round: number;
}

/** A node that did not answer or could not lead is not asked again for this long. */
const avoidedMs = 1_000;

export class LeaderRoutes {
  readonly #deps: LeaderRoutesDependencies;
  readonly #known = new PartitionTable<Known>();
  /** For each node that did not answer, the time until which it is not asked. */
  readonly #avoided = new Map<NodeId, number>();
  /**
   * A node leaves this table as soon as it is known to lead. Otherwise two owners that have once competed for a round would be asked
   * to replace each other for as long as clients write.
   */
  readonly #unable = new PartitionTable<Map<NodeId, Unable>>();

  constructor(dependencies: LeaderRoutesDependencies) {
    this.#deps = dependencies;
  }

  /** `undefined`: no owner can be reached. */
  to(place: KeyPartition): LeaderRoute | undefined {
    const { replicasOf, env } = this.#deps;
    const known = this.#known.get(place);
    const { leader, namedBy, round = 0 } = known ?? {};
    if (leader !== undefined && this.#isReachable(leader, place))
      return { node: leader, replaces: 0, relay: false };
    // Otherwise two nodes that each reach other owners would take the lead from each other for ever.
    if (leader !== undefined && namedBy !== undefined && this.#isReachable(namedBy, place))
      return { node: namedBy, replaces: 0, relay: true, relayedRound: round };
    const replicas = replicasOf(place).filter((node) => this.#deps.isUp(node) || node === this.#deps.self);
    const better = replicas.filter((node) => this.#isReachable(node, place));
    const candidates = better.length > 0 ? better : replicas;
    const isAsUsual = candidates[0] === replicasOf(place)[0];
    const node = isAsUsual
      ? candidates[0]
      : candidates[Math.floor(env.random.fraction() * candidates.length)];
    return node && { node, replaces: round, relay: false };
  }

  /** A node has said who leads. */
  named(place: KeyPartition, by: NodeId, { node: leader, round }: KnownLeader): void {
    const known = this.#known.get(place);
    const unable = this.#unable.get(place);
    if (leader === undefined) this.#leave(place, by, Math.max(round, known?.round ?? 0));
    else if (round > (unable?.get(leader)?.round ?? round)) unable?.delete(leader);
    if (known !== undefined && known.round > round) {
      // A node that no longer owns the partition has forgotten the round that it led.
      if (known.leader === by) Object.assign(known, { leader: undefined, namedBy: undefined });
      return;
    }
    this.#known.set(place, { leader, round, namedBy: leader === undefined ? undefined : by });
  }

  /** A node has carried out an operation as the leader. */
  led(place: KeyPartition, node: NodeId): void {
    this.#unable.get(place)?.delete(node);
    const known = this.#known.get(place);
    if (known === undefined) this.#known.set(place, { leader: node, round: 0, namedBy: undefined });
    else if (known.leader !== node) Object.assign(known, { leader: node, namedBy: undefined });
  }

  /** A node did not answer or did nothing. `relay`: it was asked to pass the operation on. */
  failed(place: KeyPartition, { node, relay, relayedRound }: LeaderRoute): void {
    const known = this.#known.get(place);
    // A relay may fail long after its leader was replaced. Forgetting the new leader would have it replaced, too.
    if (known !== undefined && (relay ? known.round === relayedRound : known.leader === node)) {
      known.leader = undefined;
      known.namedBy = undefined;
    }
    if (!relay && node !== this.#deps.self) this.#avoided.set(node, this.#avoidedUntilMs);
  }

  /** Stops asking the node to lead this partition for a while. */
  #leave(place: KeyPartition, node: NodeId, round: number): void {
    const unable = this.#unable.get(place) ?? new Map<NodeId, Unable>();
    unable.set(node, { untilMs: this.#avoidedUntilMs, round });
    this.#unable.set(place, unable);
  }

  get #avoidedUntilMs(): number {
    return this.#deps.env.clock.monotonicMs() + avoidedMs;
  }

  #isReachable(node: NodeId, place: KeyPartition): boolean {
    const { self, isUp, env } = this.#deps;
    if (node !== self && !isUp(node)) return false;
    const untilMs = Math.max(this.#unable.get(place)?.get(node)?.untilMs ?? 0, this.#avoided.get(node) ?? 0);
    return untilMs === 0 || env.clock.monotonicMs() >= untilMs;
  }
}
