/**
 * Who decides the next cluster map. Deciders are data stores and not nodes: a node with an empty disk has forgotten what it voted for, so
 * it has no vote until a later map names its new store.
 *
 * Map 1 knows no stores. The vote on map 2 needs every member, so one that has forgotten its vote cannot help to decide another map 2. Only
 * members that the proposed map declares lost are left out, as long as a majority remains: two majorities share a member.
 */

import { quorumOf } from '../../coordinator/consistency-level.ts';
import type { NodeId } from '../../identity.ts';
import { type ClusterMap, type MapMember, membersOf, type VoterEntry } from '../cluster-map.ts';

export interface Voter {
  readonly node: NodeId;
  /** The replica id of its store. `undefined`: any store of the node may vote. */
  readonly store: number | undefined;
}

export interface Electorate {
  readonly voters: readonly Voter[];
  /** How many of them have to agree. */
  readonly needed: number;
}

/** Who decides the map after `present`. `lost`: the members that the proposed map declares lost. */
export function electorateOf(
  present: Pick<ClusterMap, 'present' | 'change' | 'deciders'>,
  lost: readonly NodeId[] = [],
): Electorate {
  const { deciders: voterIds } = present;
  const members = membersOf(present);
  // A single member may have moved to another disk, and nobody else could ever name its new store.
  if (voterIds.length > 0 && members.length > 1)
    return { voters: voterIds, needed: quorumOf(voterIds.length) };
  const { voters } = survivorsOf(present, lost);
  return { voters, needed: Math.max(voters.length, quorumOf(members.length)) };
}

/**
 * Who decides the map that recovers the cluster (`recovered-map.ts`): every member that is not lost has to agree, whatever its
 * store.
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

/** An odd number, so that a majority survives as many failures as possible. */
function voterCount(members: number): number {
  if (members <= 2) return 1;
  return members <= 4 ? 3 : 5;
}

export interface VoterChoice {
  /** The members that own keys under the new map. Members that join or leave do not decide. */
  readonly members: readonly MapMember[];
  /** The deciders of the former map. */
  readonly before: readonly VoterEntry[];
  /** The replica id of a member's store. `undefined`: the member is down, and not known. */
  readonly storeOf: (node: NodeId) => number | undefined;
  /** Stores that may not decide. */
  readonly lost: readonly number[];
}

/**
 * The deciders that a new map names, sorted by node. They are in different zones if possible, and those of the former map are
 * preferred.
 */
export function chooseVoters({ members, before, storeOf, lost }: VoterChoice): readonly VoterEntry[] {
  const candidates: { readonly zone: string; readonly wasVoter: boolean; readonly voter: VoterEntry }[] = [];
  for (const { id, zone } of members) {
    const former = before.find(({ node }) => node === id);
    const store = storeOf(id) ?? former?.store;
    if (store === undefined || lost.includes(store)) continue;
    candidates.push({ zone, wasVoter: former?.store === store, voter: { node: id, store } });
  }
  candidates.sort(
    (a, b) => Number(b.wasVoter) - Number(a.wasVoter) || (a.voter.node < b.voter.node ? -1 : 1),
  );
  const chosen: typeof candidates = [];
  const wanted = voterCount(members.length);
  while (chosen.length < wanted && chosen.length < candidates.length) {
    const left = candidates.filter((candidate) => !chosen.includes(candidate));
    const inNewZone = left.find(({ zone }) => chosen.every((other) => other.zone !== zone));
    chosen.push((inNewZone ?? left[0]) as (typeof candidates)[number]);
  }
  // An even number would only add one more that has to agree.
  if (chosen.length % 2 === 0) chosen.pop();
  return chosen.map(({ voter }) => voter).sort((a, b) => (a.node < b.node ? -1 : 1));
}
