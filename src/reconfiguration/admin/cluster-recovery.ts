/** Recovers a cluster: the survivors agree on a map with new voters (reconfiguration/core/recovered-map.ts). */

import type { ClusterLayout } from '../../config/cluster-layout.ts';
import {
  type ClusterMap,
  hasRegions,
  type MapMember,
  memberIdsOf,
  membersOf,
} from '../../core/cluster-map/cluster-map.ts';
import { shardsNamed } from '../../core/cluster-map/shards.ts';
import { nextElectorate } from '../../core/cluster-map/voters.ts';
import type { NodeId } from '../../core/identity.ts';
import { machineOf, machinesNamed, shortNames } from '../../core/layout/machines.ts';
import { regionsOf } from '../../core/layout/regions.ts';
import { shellWord } from '../../core/shell-words.ts';
import type { Hello } from '../../gen/kindred/peer/v1/peer.ts';
import type { MapFetcher } from '../cluster-map/map-fetcher.ts';
import type { NextMap } from '../cluster-map/next-map.ts';
import type { MapDraft } from '../core/change-steps.ts';
import { copiesLeft } from '../core/copies-left.ts';
import { recoveredMap } from '../core/recovered-map.ts';
import { regionsGivenUp } from '../core/region-loss.ts';
import { type Rejection, rejected } from '../core/rejection.ts';
import type { ChangeSpec, RecoveredCluster, RecoveryRequest } from './administration.ts';

export interface RecoveryDependencies {
  readonly layout: ClusterLayout;
  readonly next: Pick<NextMap, 'decide' | 'notify'>;
  /** Returns the handshake of another member's current process, or `undefined` if the member is down. */
  readonly handshakeOf: (node: NodeId) => Hello | undefined;
  readonly fetcher: Pick<MapFetcher, 'responds'>;
  /** Returns the replica ID of a member's store, or `undefined` if the member is down. */
  readonly storeOf: (node: NodeId) => number | undefined;
  /** Returns the replica ID of a member's last known store, even if the member is down. */
  readonly lastStoreOf: (node: NodeId) => number | undefined;
}

export async function recoverCluster(
  deps: RecoveryDependencies,
  { lost: named = [], lostRegions = [], confirm }: RecoveryRequest,
): Promise<RecoveredCluster | Rejection> {
  const { layout, next } = deps;
  const { clusterId } = layout.map;
  if (confirm !== clusterId)
    return rejected(
      'request',
      confirm
        ? `this cluster is ${clusterId}, not ${shellWord(confirm)}; check that you are connected to the cluster that you want to recover`
        : `this cluster is ${clusterId}; to confirm the recovery, add --confirm ${shellWord(clusterId)}`,
    );
  const regions = regionsOf(membersOf(layout.map));
  const unknown = lostRegions.find((region) => !regions.includes(region));
  if (unknown !== undefined)
    return rejected('request', `${unknown} is not a region; the cluster has ${regions.join(', ') || 'none'}`);
  const lost = withMembersOf(layout.map, lostRegions, named);
  const problem = await syncSurvivors(deps, lost, lostRegions);
  if (problem !== undefined) return problem;
  const forgetful = votersWithNewStores(deps, layout.map, lost);
  const draft = recoveredMap(layout.map, { nodes: lost, stores: lastStoresOf(deps, lost), forgetful });
  const outcome = await next.decide(draft, lost);
  // An earlier attempt, or another operator, may have completed the same recovery. That also counts as success.
  const map = outcome.kind === 'decided' ? outcome.map : layout.map;
  if (map.number === draft.number && map.lost.join() === draft.lost.join())
    return { kind: 'recovered', map, left: copiesLeft(map, lost, layout.hash64) };
  if (outcome.kind === 'decided')
    return rejected('state', 'another change was decided first; check the status');
  const then = outcome.mayFollow ? 'It may still take effect' : 'Nothing has changed';
  const rejection = rejected(
    'unreachable',
    `the cluster was not recovered because ${outcome.reason}. ${then}; try again`,
  );
  return outcome.mayFollow ? { ...rejection, mayFollow: true } : rejection;
}

/**
 * Checks a plan that declares regions lost. Returns a rejection if the operator hasn't confirmed the loss, or if the cluster must
 * be recovered first.
 */
export function lostRegionsProblem(
  deps: RecoveryDependencies,
  { regionsLost = false, removeRegions = [], confirm }: ChangeSpec,
  lost: readonly NodeId[],
): Rejection | undefined {
  if (regionsLost && removeRegions.length === 0)
    return rejected('request', 'name the lost region with --remove-region, or a lost member with --lost ID');
  const { map } = deps.layout;
  const regions = [...new Set([...(regionsLost ? removeRegions : []), ...regionsGivenUp(map, lost)])];
  if (regions.length === 0) return undefined;
  const option = `--confirm ${shellWord(map.clusterId)}`;
  if (!canDecide(deps, map, lost)) {
    const recover = `kindred cluster recover --lost-region ${shellWord(regions.join())} ${option}`;
    return rejected(
      'state',
      `too few voters are up to agree on this change; start the other members, or first run: ${recover}`,
    );
  }
  if (confirm === map.clusterId) return undefined;
  const reason = `this permanently gives up the writes that are stored only in ${regions.join(' and ')}, including any that it still acknowledges; to confirm, add ${option} to "kindred cluster plan"`;
  return rejected('request', reason);
}

/** Replaces the machines in `names` with their shards, and adds the members of the regions. */
export function withMembersOf(
  map: ClusterMap,
  regions: readonly string[],
  names: readonly NodeId[],
): readonly NodeId[] {
  const nodes = shardsNamed(membersOf(map), names);
  const members = membersOf(map).filter(
    ({ id, region }) => regions.some((each) => each === region) && !nodes.includes(id),
  );
  return [...nodes, ...members.map(({ id }) => id)];
}

export function lastStoresOf(
  { layout, lastStoreOf }: RecoveryDependencies,
  nodes: readonly NodeId[],
): readonly number[] {
  const { deciders, voters = [] } = layout.map;
  // Fall back to the stores in the map, because this node may never have connected to a member in another
  // region. The ballot floor is raised only if the new map lists the lost store.
  const named = hasRegions(layout.map) ? [...deciders, ...voters] : deciders;
  return nodes.flatMap((id) => lastStoreOf(id) ?? named.find(({ node }) => node === id)?.store ?? []);
}

/** Returns the members that are down and whose stores the cluster has given up. They can't take part in any change. */
export function membersGivenUp(deps: RecoveryDependencies): readonly NodeId[] {
  const { map } = deps.layout;
  return memberIdsOf(map).filter(
    (id) =>
      deps.storeOf(id) === undefined && lastStoresOf(deps, [id]).some((store) => map.lost.includes(store)),
  );
}

/** Returns a rejection if the change that `draft` starts would wait forever for members that were given up. */
export function givenUpProblem(deps: RecoveryDependencies, draft: MapDraft): Rejection | undefined {
  const awaited = membersGivenUp(deps).filter((id) => draft.change?.without?.includes(id) !== true);
  if (awaited.length === 0) return undefined;
  const lost = shortNames(membersOf(draft), awaited);
  const replaced = replaceOptions(draft, awaited);
  // The cluster keeps fewer copies only if it has given up all that the plan removes.
  const areWhole = machinesNamed(membersOf(draft), lost).join() === lost.join();
  const removal =
    hasRegions(draft) || !areWhole
      ? ''
      : `, or continue with fewer members and copies: kindred cluster plan --remove ${shellWord(lost.join())}`;
  return rejected(
    'state',
    `this change would wait for ${lost.join(' and ')}, which the cluster has declared lost. Replace what is lost first: kindred cluster plan ${replaced} --lost ${shellWord(lost.join())}${removal}`,
  );
}

/** Updates all surviving members to the newest map that any of them has. Returns a rejection if the recovery can't proceed. */
async function syncSurvivors(
  deps: RecoveryDependencies,
  lost: readonly NodeId[],
  lostRegions: readonly string[],
): Promise<Rejection | undefined> {
  const { layout, next } = deps;
  for (;;) {
    const { map } = layout;
    const problem = lostProblem(deps, map, lost);
    if (problem !== undefined) return problem;
    // Recovery is also needed if a linearizable key has lost the stores of a majority of its replicas.
    const isForgotten = votersWithNewStores(deps, map, lost).length > 1;
    if (canDecide(deps, map, lost) && !isForgotten)
      return rejected('state', adviceFor(map, lost, lostRegions));
    const missing = survivorsProblem(deps, map, lost);
    if (missing !== undefined) return missing;
    // Probe the nodes that were declared lost, because they may only be disconnected temporarily and a recovery is irreversible.
    const responding = await Promise.all(lost.map((node) => deps.fetcher.responds(node)));
    const alive = lost.find((_, at) => responding[at]);
    if (alive !== undefined) return notLost(alive);
    const survivors = memberIdsOf(map).filter((id) => !lost.includes(id));
    const level = [layout.self.id, ...(await next.notify(map, survivors))];
    // A survivor had a newer map, which may have different members.
    if (layout.map !== map) continue;
    const behind = survivors.find((id) => !level.includes(id));
    if (behind === undefined) return undefined;
    return rejected('unreachable', `${behind} is not responding; try again`);
  }
}

/** Returns a rejection if these nodes can't be declared lost. */
function lostProblem(
  { layout: { self }, handshakeOf }: RecoveryDependencies,
  map: ClusterMap,
  lost: readonly NodeId[],
): Rejection | undefined {
  const members = memberIdsOf(map);
  if (!members.includes(self.id))
    return rejected('state', `${self.id} is no longer a member; send the request to another node`);
  const stranger = lost.find((id) => !members.includes(id));
  if (stranger !== undefined)
    return rejected('request', `${stranger} is not a member; the members are ${members.join(', ')}`);
  if (lost.includes(self.id))
    return rejected(
      'request',
      `${self.id} is serving this request, so it cannot be declared lost; list only the other nodes`,
    );
  const alive = lost.find((id) => handshakeOf(id) !== undefined);
  return alive && notLost(alive);
}

function notLost(node: NodeId): Rejection {
  return rejected('state', `${node} is up, so it cannot be declared lost; leave it out, or stop it first`);
}

/** Returns a rejection if a survivor can't vote. */
function survivorsProblem(
  { layout: { self }, handshakeOf }: RecoveryDependencies,
  map: ClusterMap,
  lost: readonly NodeId[],
): Rejection | undefined {
  for (const member of membersOf(map)) {
    const { id } = member;
    if (id === self.id || lost.includes(id)) continue;
    if (handshakeOf(id) === undefined) return rejected('state', unreachableText(member));
  }
  return undefined;
}

function unreachableText(member: MapMember): string {
  const machine = machineOf(member);
  return machine === member.id
    ? `${machine} is unreachable; start it, or add it to --lost`
    : `${member.id} is unreachable; start or restart its machine, or stop the machine and add ${machine} to --lost`;
}

/** Returns true if enough voters are up and still have their original stores. */
function canDecide(
  { storeOf, layout }: RecoveryDependencies,
  map: ClusterMap,
  lost: readonly NodeId[],
): boolean {
  const { voters, needed } = nextElectorate({ map, founders: layout.founders }, storeOf, lost);
  const able = voters.filter(({ node, store }) => {
    const present = storeOf(node);
    return present !== undefined && (store ?? present) === present;
  });
  return able.length >= needed;
}

/** Returns the surviving members whose voting store for linearizable keys has been replaced by a new store. */
function votersWithNewStores(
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

function adviceFor(map: ClusterMap, nodes: readonly NodeId[], regions: readonly string[]): string {
  const { clusterId } = map;
  const lost = shortNames(membersOf(map), nodes);
  const why = 'enough members are up to agree on changes, so there is nothing to recover';
  if (lost.length === 0) return why;
  if (regions.length > 0)
    return `${why}. To remove what is lost, run: kindred cluster plan --remove-region ${shellWord(regions.join())} --lost --confirm ${shellWord(clusterId)}`;
  const replaced = replaceOptions(map, nodes);
  return `${why}. To replace the lost nodes, run: kindred cluster plan ${replaced} --lost ${shellWord(lost.join())}`;
}

/** A plan can replace only whole machines, even if just one shard is lost. */
function replaceOptions(map: Pick<ClusterMap, 'present' | 'change'>, lost: readonly NodeId[]): string {
  return machinesNamed(membersOf(map), lost)
    .map((id) => `--replace ${shellWord(`${id}=NEW`)}`)
    .join(' ');
}
