/**
 * Decides how an empty store gets its cluster. It takes the founding record and the map of a member that has them. If no member
 * that responds does, a quorum of empty stores chooses a record with Paxos. Any two quorums overlap, so a second founding needs a
 * quorum of stores that know nothing of the first, and that reach no store that does.
 */

import type { ClusterMap, MapMember } from '../../core/cluster-map/cluster-map.ts';
import { areForeign, type FoundingRecord } from '../../core/cluster-uid.ts';
import { quorumOf } from '../../core/consistency-level.ts';
import type { NodeId } from '../../core/identity.ts';
import { byMachine, machineCount, machineOf } from '../../core/layout/machines.ts';
import { shellWord } from '../../core/shell-words.ts';

/** The cluster that a running node belongs to. */
export interface Offer<Offered = ClusterMap> {
  readonly node: NodeId;
  readonly map: Offered;
  /** `undefined` if the node has no UID yet. */
  readonly record: FoundingRecord | undefined;
}

export type FoundingStep<Offered> =
  | { readonly kind: 'enter'; readonly offer: Offer<Offered> }
  | { readonly kind: 'found' }
  | { readonly kind: 'no-quorum' }
  /** These nodes belong to different clusters, which equally many nodes support. */
  | { readonly kind: 'conflict'; readonly nodes: readonly NodeId[] };

type Member = Pick<MapMember, 'id' | 'machine' | 'region'>;

/** `voters` are the members with empty stores that are willing to found a cluster. The operator may let `loneRegion` do so alone. */
export function foundingStep<Offered extends Pick<ClusterMap, 'number'>>(
  members: readonly Member[],
  voters: readonly NodeId[],
  offers: readonly Offer<Offered>[],
  loneRegion?: string,
): FoundingStep<Offered> {
  const [largest, rival] = clustersIn(offers).sort((a, b) => b.length - a.length);
  if (largest === undefined) {
    const local = members.filter(({ region }) => region !== undefined && region === loneRegion);
    return { kind: isQuorum(local, voters) || isQuorum(members, voters) ? 'found' : 'no-quorum' };
  }
  if (rival?.length === largest.length)
    return { kind: 'conflict', nodes: [largest[0].node, rival[0].node].sort() };
  const newest = largest.reduce((a, b) => (b.map.number > a.map.number ? b : a));
  return { kind: 'enter', offer: { ...newest, record: largest[0].record } };
}

/** Tells the operator of a standalone machine how to make it an ordinary member. */
export function listingAdvice(self: Member & Pick<MapMember, 'host'>): string {
  const id = machineOf(self);
  return `restart ${id} with --member ${shellWord(`${id}@${self.host}`)}, or list it in members, with a host that the other nodes can reach. If initial_cluster_state is set to standalone, remove that setting`;
}

/** Groups the offers by cluster. A group starts with an offer that has a record, if it has any. */
function clustersIn<Each extends Offer<unknown>>(offers: readonly Each[]): [Each, ...Each[]][] {
  const clusters: [Each, ...Each[]][] = [];
  for (const offer of offers.toSorted((a, b) => Number(!a.record) - Number(!b.record))) {
    const cluster = clusters.find(([first]) => !areForeign(first.record, offer.record));
    if (cluster === undefined) clusters.push([offer]);
    else cluster.push(offer);
  }
  return clusters;
}

/** A quorum is a majority of the machines, or the half that includes the first one. No rule with overlapping quorums can allow more. */
function isQuorum(members: readonly Member[], voters: readonly NodeId[]): boolean {
  const present = presentMachines(members, voters);
  const surplus = 2 * present.length - machineCount(members);
  return surplus > 0 || (surplus === 0 && present.map(machineOf).includes(firstMachine(members)));
}

/** Returns the machine whose name sorts first. The order in the configuration may differ between nodes. */
export function firstMachine(members: readonly Member[]): string {
  return members.map(machineOf).sort()[0] ?? '';
}

/**
 * A region can lose all its disks and its links at once, so its stores can't vouch that the other regions have no data. A majority
 * that lacks only one machine does vouch for that, as it does in a cluster without regions.
 */
export function isLoneRegion(members: readonly Member[], voters: readonly NodeId[]): boolean {
  const present = presentMachines(members, voters);
  const regionsOf = (some: readonly Member[]): number => new Set(some.map(({ region }) => region)).size;
  const lacksOnlyOne = present.length > 1 && present.length === machineCount(members) - 1;
  return regionsOf(present) === 1 && regionsOf(members) > 1 && !lacksOnlyOne;
}

/** Returns one shard of each machine on which a majority of the shards vote. */
function presentMachines(members: readonly Member[], voters: readonly NodeId[]): readonly Member[] {
  return byMachine(members)
    .filter((shards) => shards.filter(({ id }) => voters.includes(id)).length >= quorumOf(shards.length))
    .map(([first]) => first);
}
