/**
 * Recovers the cluster after most of its deciders were lost for good: see `Administration.recover`. It has the survivors agree on
 * a map that names new deciders (core/layout/recovered-map.ts).
 */

import { type ClusterMap, membersOf } from '../../core/cluster-map/cluster-map.ts';
import { copiesLeft } from '../../core/cluster-map/copies-left.ts';
import { electorateOf } from '../../core/cluster-map/paxos/voters.ts';
import { recoveredMap } from '../../core/cluster-map/recovered-map.ts';
import type { NodeId } from '../../core/identity.ts';
import type { Hello } from '../../gen/kindred/peer/v1/peer.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';
import { newestFormatOf } from '../../peer-link/compatibility.ts';
import type { MapFetcher } from '../cluster-map/map-fetcher.ts';
import type { NextMap } from '../cluster-map/next-map.ts';
import { type RecoveredCluster, type RecoveryWish, type Rejection, rejected } from './administration.ts';

export interface RecoveryDependencies {
  readonly layout: Pick<ClusterLayout, 'self' | 'map' | 'hash64'>;
  readonly next: Pick<NextMap, 'decide' | 'tell'>;
  /** The greeting of another member's present process. `undefined`: it is not up. */
  readonly handshakeOf: (node: NodeId) => Hello | undefined;
  readonly fetcher: Pick<MapFetcher, 'responds'>;
  /** The replica ID of a member's store, or `undefined` if the member is down. */
  readonly storeOf: (node: NodeId) => number | undefined;
  /** The replica ID of the last known store of a member, even if the member is down. */
  readonly lastStoreOf: (node: NodeId) => number | undefined;
}

/** A release that knows this storage format can vote on such a map. */
const knownSinceFormat = 4;

export async function recoverCluster(
  deps: RecoveryDependencies,
  { lost = [], confirm }: RecoveryWish,
): Promise<RecoveredCluster | Rejection> {
  const { layout, next } = deps;
  const { clusterId } = layout.map;
  if (confirm !== clusterId)
    return rejected(
      'request',
      `this is the cluster ${clusterId}: if you mean it, add --confirm ${clusterId}`,
    );
  const problem = await levelSurvivors(deps, lost);
  if (problem !== undefined) return problem;
  const forgetful = forgetfulVoters(deps, layout.map, lost);
  const draft = recoveredMap(layout.map, { nodes: lost, stores: lastStoresOf(deps, lost), forgetful });
  const outcome = await next.decide(draft, lost);
  // An earlier attempt, or that of another operator, may have succeeded instead.
  const map = outcome.kind === 'decided' ? outcome.map : layout.map;
  if (map.number === draft.number && map.lost.join() === draft.lost.join())
    return { kind: 'recovered', map, left: copiesLeft(map, lost, layout.hash64) };
  if (outcome.kind === 'decided')
    return rejected('state', 'another change was decided first: look at the status');
  const then = outcome.mayFollow ? 'It may still happen' : 'Nothing has changed';
  return rejected(
    'unreachable',
    `the cluster was not recovered, because ${outcome.reason}. ${then}: try again`,
  );
}

/** The replica IDs of the last known stores of these members. */
export function lastStoresOf(
  { layout, lastStoreOf }: RecoveryDependencies,
  nodes: readonly NodeId[],
): readonly number[] {
  const { deciders } = layout.map;
  return nodes.flatMap((id) => lastStoreOf(id) ?? deciders.find(({ node }) => node === id)?.store ?? []);
}

/** Brings all members that are not lost to the newest map that any of them knows. Resolves with what prevents a recovery. */
async function levelSurvivors(
  deps: RecoveryDependencies,
  lost: readonly NodeId[],
): Promise<Rejection | undefined> {
  const { layout, next } = deps;
  for (;;) {
    const { map } = layout;
    const problem = lostProblem(deps, map, lost);
    if (problem !== undefined) return problem;
    // If most owners of some linearizable keys have forgotten them, an operator has to accept that.
    const isForgotten = forgetfulVoters(deps, map, lost).length > 1;
    if (canDecide(deps, map, lost) && !isForgotten) return rejected('state', adviceFor(lost));
    const missing = survivorsProblem(deps, map, lost);
    if (missing !== undefined) return missing;
    // A recovery cannot be taken back, and this node may only have lost its connections a moment ago.
    const responding = await Promise.all(lost.map((node) => deps.fetcher.responds(node)));
    const alive = lost.find((_, at) => responding[at]);
    if (alive !== undefined) return notLost(alive);
    const survivors = membersOf(map)
      .map(({ id }) => id)
      .filter((id) => !lost.includes(id));
    const level = [layout.self.id, ...(await next.tell(map, survivors))];
    // One of them knew a newer map, which may have other members.
    if (layout.map !== map) continue;
    const behind = survivors.find((id) => !level.includes(id));
    if (behind === undefined) return undefined;
    return rejected('unreachable', `${behind} does not answer at this moment: try again`);
  }
}

/** Why these members are not lost, as far as this node knows. */
function lostProblem(
  { layout: { self }, handshakeOf }: RecoveryDependencies,
  map: ClusterMap,
  lost: readonly NodeId[],
): Rejection | undefined {
  const members = membersOf(map).map(({ id }) => id);
  if (!members.includes(self.id))
    return rejected('state', `${self.id} is no member any more: ask another node`);
  const stranger = lost.find((id) => !members.includes(id));
  if (stranger !== undefined)
    return rejected('request', `${stranger} is no member: members are ${members.join(', ')}`);
  if (lost.includes(self.id))
    return rejected(
      'request',
      `${self.id} is the node that you ask, so it is not lost: name only the others`,
    );
  const alive = lost.find((id) => handshakeOf(id) !== undefined);
  return alive && notLost(alive);
}

function notLost(node: NodeId): Rejection {
  return rejected('state', `${node} is up, so it is not lost: leave it out, or stop it first`);
}

/** Why one of the others cannot vote. */
function survivorsProblem(
  { layout: { self }, handshakeOf }: RecoveryDependencies,
  map: ClusterMap,
  lost: readonly NodeId[],
): Rejection | undefined {
  for (const { id } of membersOf(map)) {
    if (id === self.id || lost.includes(id)) continue;
    const handshake = handshakeOf(id);
    if (handshake === undefined)
      return rejected('state', `${id} cannot be reached: start it, or name it with --lost as well`);
    if (newestFormatOf(handshake) < knownSinceFormat) {
      const { softwareVersion } = handshake;
      return rejected(
        'state',
        `${id} runs ${softwareVersion}, which cannot recover a cluster: upgrade it first`,
      );
    }
  }
  return undefined;
}

/** Whether enough deciders are up with the stores that they had. */
function canDecide({ storeOf }: RecoveryDependencies, map: ClusterMap, lost: readonly NodeId[]): boolean {
  const { voters, needed } = electorateOf(map, lost);
  const able = voters.filter(({ node, store }) => {
    const present = storeOf(node);
    return present !== undefined && (store ?? present) === present;
  });
  return able.length >= needed;
}

/** Survivors whose present stores are not those that vote for them on linearizable keys. */
function forgetfulVoters(
  { storeOf }: RecoveryDependencies,
  { voters = [] }: ClusterMap,
  lost: readonly NodeId[],
): readonly NodeId[] {
  return voters
    .filter(({ node, store, isGivenUp }) => {
      const present = storeOf(node);
      return !lost.includes(node) && isGivenUp !== true && present !== undefined && present !== store;
    })
    .map(({ node }) => node);
}

function adviceFor(lost: readonly NodeId[]): string {
  const why = 'enough members are up to agree on changes, so there is nothing to recover';
  if (lost.length === 0) return why;
  const replaced = lost.map((id) => `--replace ${id}=<new node>`).join(' ');
  return `${why}. To replace what is lost: kindred cluster plan ${replaced} --lost ${lost.join()}`;
}
