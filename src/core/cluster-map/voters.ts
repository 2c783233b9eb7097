/**
 * Determines who votes on the next cluster map. Voters are stores, not nodes. A node with an empty disk has forgotten its votes, so
 * it can't vote until a later map names its new store.
 *
 * Map 1 names no stores, so the stores that founded the cluster choose map 2. If the founding recorded none, or too few of them are
 * left, the vote must be unanimous instead. That keeps a member that forgot its vote from helping to choose a different map 2. Members
 * that the proposal declares lost don't have to vote, but the remaining members must form a majority, and must include a store of every
 * quorum of founders. This ensures that any two proposals have a voter in common.
 */

import { quorumOf } from '../consistency-level.ts';
import type { NodeId } from '../identity.ts';
import { byMachine } from '../layout/machines.ts';
import { regionsOf } from '../layout/regions.ts';
import { type ClusterMap, type MapMember, membersOf, type VoterEntry } from './cluster-map.ts';

export interface Voter {
  readonly node: NodeId;
  /** The replica ID of the voter's store, or `undefined` if any store of the node may vote. */
  readonly store: number | undefined;
}

export interface Electorate {
  readonly voters: readonly Voter[];
  /** The number of votes required. */
  readonly needed: number;
}

/** Returns the voters for the map after `present`. `lost` lists the members that the proposed map declares lost. */
export function electorateOf(
  present: Pick<ClusterMap, 'present' | 'change' | 'deciders'>,
  lost: readonly NodeId[] = [],
): Electorate {
  const { deciders: voterIds } = present;
  const members = membersOf(present);
  // In a single-member cluster, any store of that member may vote. Otherwise, replacing its disk would leave the cluster without a
  // voter forever.
  if (voterIds.length > 0 && members.length > 1)
    return { voters: voterIds, needed: quorumOf(voterIds.length) };
  const { voters } = survivorsOf(present, lost);
  return { voters, needed: Math.max(voters.length, quorumOf(members.length)) };
}

/** A cluster's current map, and the stores that its founding recorded. */
export interface FoundedMap {
  readonly map: Pick<ClusterMap, 'number' | 'present' | 'change' | 'deciders'>;
  readonly founders: readonly VoterEntry[];
}

/** Like `electorateOf`, but lets the founders choose map 2. `storeOf` returns `undefined` for a member that is down. */
export function nextElectorate(
  { map, founders }: FoundedMap,
  storeOf: (node: NodeId) => number | undefined,
  lost: readonly NodeId[] = [],
): Electorate {
  const usual = electorateOf(map, lost);
  if (map.number > 1 || founders.length === 0) return usual;
  const remaining = founders.filter(({ node }) => usual.voters.some((voter) => voter.node === node));
  const voters = remaining.filter(({ node, store }) => (storeOf(node) ?? store) === store);
  const needed = founderQuorum({ map, founders });
  if (voters.length >= needed) return { voters, needed };
  // The missing stores may have chosen a map 2 that only a lost member knows. In that case, only a recovery can do without it.
  const mayHaveChosen = founders.length - voters.length >= needed;
  return mayHaveChosen && usual.voters.length < membersOf(map).length ? { voters, needed } : usual;
}

/** Returns true if these members could have chosen the next map without the others. */
export function couldChooseMap(
  { map, founders }: FoundedMap,
  isIncluded: (voter: Voter) => boolean,
): boolean {
  const { voters } = electorateOf(map);
  const included = voters.filter(isIncluded);
  const isMajority = included.length >= quorumOf(voters.length);
  if (map.number > 1 || founders.length === 0) return isMajority;
  const founding = included.filter(({ node }) => founders.some((founder) => founder.node === node));
  return founding.length >= (isMajority ? 1 : founderQuorum({ map, founders }));
}

/** Any two such quorums overlap, because each is either a majority of the members or all of the founders. */
function founderQuorum({ map, founders }: FoundedMap): number {
  return Math.min(founders.length, quorumOf(membersOf(map).length));
}

/**
 * Returns the voters for a recovery (`recovered-map.ts`). All survivors must agree. A survivor may vote even if its store was
 * replaced.
 */
export function survivorsOf(
  present: Pick<ClusterMap, 'present' | 'change'>,
  lost: readonly NodeId[],
): Electorate {
  const voters = membersOf(present)
    .filter(({ id }) => !lost.includes(id))
    .map(({ id }) => ({ node: id, store: undefined }));
  return { voters, needed: voters.length };
}

export function mayVote({ voters }: Electorate, node: NodeId, store: number): boolean {
  return voters.some((voter) => voter.node === node && (voter.store ?? store) === store);
}

/** Returns how many voters to use. The count is odd, because 2n voters tolerate no more failures than 2n - 1. */
function voterCount(members: number): number {
  if (members <= 2) return 1;
  return members <= 4 ? 3 : 5;
}

export interface VoterChoice {
  /** The members that own keys under the new map. Joining and leaving members don't vote. */
  readonly members: readonly MapMember[];
  /** The voters of the previous map. */
  readonly before: readonly VoterEntry[];
  /** Returns the replica ID of a member's store, or `undefined` if the member is down. */
  readonly storeOf: (node: NodeId) => number | undefined;
  /** Stores that may not vote. */
  readonly lost: readonly number[];
}

/**
 * Chooses the voters for a new map, sorted by node. It spreads them across regions, then zones, and prefers the previous voters. A
 * machine has at most one voter, so that its failure costs only one vote.
 */
export function chooseVoters({ members, before, storeOf, lost }: VoterChoice): readonly VoterEntry[] {
  const candidates: Candidate[] = [];
  const machines = byMachine(members);
  for (const shards of machines) {
    const eligible = shards.flatMap(({ id, region, zone }) => {
      const former = before.find(({ node }) => node === id);
      const store = storeOf(id) ?? former?.store;
      if (store === undefined || lost.includes(store)) return [];
      return { region, zone, wasVoter: former?.store === store, voter: { node: id, store } };
    });
    const candidate = eligible.find(({ wasVoter }) => wasVoter) ?? eligible[0];
    if (candidate !== undefined) candidates.push(candidate);
  }
  candidates.sort(
    (a, b) => Number(b.wasVoter) - Number(a.wasVoter) || (a.voter.node < b.voter.node ? -1 : 1),
  );
  const chosen: Candidate[] = [];
  const wanted = voterCount(machines.length);
  const former = members.filter(({ id }) => before.some(({ node }) => node === id));
  const formerIn = (region: string | undefined): number => countIn(former, region);
  while (chosen.length < wanted && chosen.length < candidates.length) {
    const all = candidates.filter((candidate) => !chosen.includes(candidate));
    // Pick the region with the fewest voters so far. In a tie, pick the region that had the most voters in
    // the previous map.
    const { region } = all.reduce((best, each) =>
      (countIn(chosen, each.region) - countIn(chosen, best.region) ||
        formerIn(best.region) - formerIn(each.region)) < 0
        ? each
        : best,
    );
    const left = all.filter((candidate) => candidate.region === region);
    const inNewZone = left.find(({ zone }) =>
      chosen.every((other) => other.region !== region || other.zone !== zone),
    );
    chosen.push((inNewZone ?? left[0]) as Candidate);
  }
  // Keep the count odd. An extra voter would increase the quorum size without improving fault tolerance.
  if (chosen.length % 2 === 0) chosen.pop();
  // Three voters in three regions survive the loss of any region, but five that are split 3+1+1 don't.
  if (regionsOf(chosen).length === 3 && largestRegionOf(chosen) === 3) chosen.length = 3;
  return chosen.map(({ voter }) => voter).sort((a, b) => (a.node < b.node ? -1 : 1));
}

interface Candidate extends Pick<MapMember, 'region' | 'zone'> {
  readonly wasVoter: boolean;
  readonly voter: VoterEntry;
}

/**
 * Returns true if the largest share of votes in any one region is smaller for `voters` than for the map's
 * current voters.
 */
export function isBetterSpread(voters: readonly VoterEntry[], map: ClusterMap): boolean {
  const shareOf = (entries: readonly VoterEntry[]): number =>
    largestRegionOf(membersOf(map).filter(({ id }) => entries.some(({ node }) => node === id))) /
    entries.length;
  return shareOf(voters) < shareOf(map.deciders);
}

function countIn(nodes: readonly Pick<MapMember, 'region'>[], region: string | undefined): number {
  return nodes.filter((node) => node.region === region).length;
}

/** Returns the number of nodes in the largest region, or 0 if there are no regions. */
function largestRegionOf(nodes: readonly Pick<MapMember, 'region'>[]): number {
  return Math.max(0, ...regionsOf(nodes).map((region) => countIn(nodes, region)));
}
