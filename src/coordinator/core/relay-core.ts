/**
 * Decides how a write reaches the replicas in other regions. The coordinator sends one copy to a relay in
 * each region, and the relay forwards it to the other replicas there.
 *
 * A relay may fail, respond slowly or report too few acknowledgments. If the consistency level depends on
 * that relay, the coordinator then contacts the region's replicas directly. With or without a relay,
 * `WriteCore` counts each replica individually.
 */

import { countIn, type RegionOf, type ResponseGroup } from '../../core/consistency-level.ts';
import type { NodeId } from '../../core/identity.ts';
import type { ReplicaState } from './write-core.ts';

/** The route of a write to another region. */
export interface RegionRoute {
  readonly region: string;
  /**
   * The node that forwards the write. It is normally a replica of the key. If no replica in the region is up,
   * it may be a learner.
   */
  readonly relay: NodeId;
  /** The key's replicas in the region, excluding learners. The first one gets the hint if the relay fails. */
  readonly replicas: readonly NodeId[];
  /** The number of acknowledgments that the relay waits for. It is 0 if no client waits for the relay. */
  readonly wanted: number;
}

export interface RoutedKey {
  readonly partition: number;
  readonly replicas: readonly NodeId[];
  readonly learners: readonly NodeId[];
  /** The coordinator's region. */
  readonly region: string | undefined;
}

/** Returns one route for each other region that has replicas or learners of the key. */
export function planRoutes(
  { partition, replicas, learners, region: own }: RoutedKey,
  groups: readonly ResponseGroup[],
  regionOf: RegionOf,
  isUp: (node: NodeId) => boolean,
): readonly RegionRoute[] {
  const routes: RegionRoute[] = [];
  const isNear = (node: NodeId): boolean => regionOf(node) === own && isUp(node);
  for (const node of learners.length === 0 ? replicas : [...replicas, ...learners]) {
    const region = regionOf(node);
    if (region === undefined || region === own || routes.some((route) => route.region === region)) continue;
    const isThere = (each: NodeId): boolean => regionOf(each) === region;
    // All coordinators choose the same relay for a partition, so their hints for a key go to one node.
    const inOrder = rotated(replicas.filter(isThere), partition);
    const up = inOrder.filter(isUp);
    const ordered = [...up, ...inOrder.filter((each) => !up.includes(each))];
    const relay = up[0] ?? rotated(learners.filter(isThere), partition).find(isUp) ?? ordered[0] ?? node;
    let wanted = 0;
    for (const group of groups) {
      const inGroup = up.filter((each) => group.nodes.includes(each)).length;
      const needed = Math.min(inGroup, group.responses - countIn(group, isNear));
      // In the joint phase, the first acknowledgments may come from replicas outside this group.
      if (needed > 0) wanted = Math.max(wanted, needed + up.length - inGroup);
    }
    routes.push({ region, relay, replicas: ordered, wanted });
  }
  return routes;
}

function rotated(nodes: readonly NodeId[], by: number): readonly NodeId[] {
  return nodes.map((_, at) => nodes[(at + by) % nodes.length] as NodeId);
}

/** Tracks the relays of one write. */
export class RelayCore {
  readonly #groups: readonly ResponseGroup[];
  /**
   * The routes that the coordinator could still bypass. Their replicas count toward the level and haven't
   * been contacted directly.
   */
  #indirect: readonly RegionRoute[];
  readonly #ended: RegionRoute[] = [];
  #isSlow = false;

  constructor(routes: readonly RegionRoute[], groups: readonly ResponseGroup[]) {
    this.#groups = groups;
    this.#indirect = routes.filter(({ replicas }) =>
      groups.some(({ nodes }) => replicas.some((replica) => nodes.includes(replica))),
    );
  }

  /**
   * False if contacting remote replicas directly can't help to meet the level, for example at LOCAL_QUORUM.
   */
  get mayGoDirect(): boolean {
    return this.#indirect.length > 0;
  }

  /**
   * Records that the relay has responded or failed. The caller must first report the replicas in the relay's
   * response to `WriteCore`.
   */
  ended(route: RegionRoute): void {
    this.#ended.push(route);
  }

  /**
   * Records that the hedging delay has passed. From then on, `stranded` assumes that outstanding responses
   * won't arrive.
   */
  slow(): void {
    this.#isSlow = true;
  }

  /** Records that the route's replicas were contacted directly. */
  bypassed(route: RegionRoute): void {
    this.#indirect = this.#indirect.filter((each) => each !== route);
  }

  /**
   * Returns the routes that the coordinator must bypass for every group to get enough responses. For each
   * route, the caller must contact the replicas that haven't responded, and then call `bypassed`.
   */
  stranded(stateOf: (replica: NodeId) => ReplicaState): readonly RegionRoute[] {
    const stranded = new Set<RegionRoute>();
    for (const group of this.#groups) {
      const isSilent = (node: NodeId): boolean => group.nodes.includes(node) && stateOf(node) === 'silent';
      let expected = countIn(group, (node) => stateOf(node) === 'held');
      if (!this.#isSlow) expected += countIn(group, isSilent);
      const helpful: RegionRoute[] = [];
      for (const route of this.#indirect) {
        const silent = route.replicas.filter(isSilent).length;
        const promised = this.#isSlow || this.#ended.includes(route) ? 0 : Math.min(silent, route.wanted);
        if (!this.#isSlow) expected -= silent - promised;
        if (promised < silent) helpful.push(route);
      }
      if (expected < group.responses) for (const route of helpful) stranded.add(route);
    }
    return [...stranded];
  }
}

/** The minimum hedging delay. It prevents a short stall from tripling the traffic between nearby regions. */
const hedgeMsMin = 100;

/** Returns how long a write waits for its relays before it contacts their replicas directly. */
export function relayHedgeMs(usualMs: number, remainingMs: number): number {
  return Math.min(Math.max(hedgeMsMin, 2 * usualMs), remainingMs / 2);
}
