/**
 * Decides how a write reaches the replicas in other regions. One copy goes to a relay in each region, which forwards it. If the
 * consistency level depends on a relay that fails, names too few replicas or is slow, the coordinator contacts that region's
 * replicas directly. `WriteCore` counts the individual replicas either way.
 */

import type { NodeId } from '../identity.ts';
import { countIn, type RegionOf, type ResponseGroup } from './consistency-level.ts';
import type { ReplicaState } from './write-core.ts';

/** The route of a write to another region. */
export interface RegionRoute {
  readonly region: string;
  /** A replica of the key or, if none is up, a learner. */
  readonly relay: NodeId;
  /** The key's replicas in the region, excluding learners. The first one gets the hint if the relay fails. */
  readonly replicas: readonly NodeId[];
  /** The number of acknowledgments that the relay waits for. It is 0 if no client waits for the relay. */
  readonly wanted: number;
}

export interface RoutedKey {
  readonly partition: number;
  readonly homes: readonly NodeId[];
  readonly learners: readonly NodeId[];
  /** The coordinator's region. */
  readonly region: string | undefined;
}

/** Returns one route for each other region that has replicas or learners of the key. */
export function planRoutes(
  { partition, homes, learners, region: own }: RoutedKey,
  groups: readonly ResponseGroup[],
  regionOf: RegionOf,
  isUp: (node: NodeId) => boolean,
): readonly RegionRoute[] {
  const routes: RegionRoute[] = [];
  const isNear = (node: NodeId): boolean => regionOf(node) === own && isUp(node);
  for (const node of learners.length === 0 ? homes : [...homes, ...learners]) {
    const region = regionOf(node);
    if (region === undefined || region === own || routes.some((route) => route.region === region)) continue;
    const isThere = (each: NodeId): boolean => regionOf(each) === region;
    // All coordinators choose the same relay for a partition, so their hints for a key go to one node.
    const inOrder = rotated(homes.filter(isThere), partition);
    const up = inOrder.filter(isUp);
    const replicas = [...up, ...inOrder.filter((each) => !up.includes(each))];
    const relay = up[0] ?? rotated(learners.filter(isThere), partition).find(isUp) ?? replicas[0] ?? node;
    let wanted = 0;
    for (const group of groups) {
      const inGroup = up.filter((each) => group.nodes.includes(each)).length;
      const needed = Math.min(inGroup, group.responses - countIn(group, isNear));
      // In the joint phase, the first acknowledgments may come from replicas outside this group.
      if (needed > 0) wanted = Math.max(wanted, needed + up.length - inGroup);
    }
    routes.push({ region, relay, replicas, wanted });
  }
  return routes;
}

function rotated(nodes: readonly NodeId[], by: number): readonly NodeId[] {
  return nodes.map((_, at) => nodes[(at + by) % nodes.length] as NodeId);
}

/** Tracks the relays of one write. */
export class RelayCore {
  readonly #groups: readonly ResponseGroup[];
  /** The routes whose replicas count toward the level and have not been contacted directly. */
  #indirect: readonly RegionRoute[];
  readonly #ended: RegionRoute[] = [];
  #isSlow = false;

  constructor(routes: readonly RegionRoute[], groups: readonly ResponseGroup[]) {
    this.#groups = groups;
    this.#indirect = routes.filter(({ replicas }) =>
      groups.some(({ nodes }) => replicas.some((replica) => nodes.includes(replica))),
    );
  }

  /** False if direct sends can't help the write, as at a local level. */
  get mayGoDirect(): boolean {
    return this.#indirect.length > 0;
  }

  /** Records that the relay has responded or failed. Report the replicas that it named to `WriteCore` first. */
  ended(route: RegionRoute): void {
    this.#ended.push(route);
  }

  /** Records that the hedging delay has passed, so that no outstanding response can be relied on. */
  slow(): void {
    this.#isSlow = true;
  }

  /** Records that the route's replicas were contacted directly. */
  bypassed(route: RegionRoute): void {
    this.#indirect = this.#indirect.filter((each) => each !== route);
  }

  /**
   * Returns the routes whose silent replicas must be contacted directly, because a group can't otherwise get its responses. Report
   * each of them with `bypassed`.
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

/** Prevents a short stall from tripling the traffic between nearby regions. */
const hedgeMsMin = 100;

/** Returns how long a write waits for its relays before it contacts their replicas directly. */
export function relayHedgeMs(usualMs: number, remainingMs: number): number {
  return Math.min(Math.max(hedgeMsMin, 2 * usualMs), remainingMs / 2);
}
