/**
 * Determines which stores vote on linearizable keys. Acceptors are stores, not nodes (see `AcceptorGroups`), and only a cluster map
 * can give a member's vote to a store.
 * - The first map with a linearizable bucket names the store of every member that is up, and later maps name the others. A store
 *   that was never named has no state to lose.
 * - A joining member's store is named before it becomes a replica.
 * - A member that lost its store regains its vote in two maps. The first names the new store as `next`. Once that store is in sync
 *   with the other replicas, the second map replaces the lost store with it.
 * - If most replicas of a key lose their stores, the remaining replicas may lack the key's latest state. The key stays
 *   unavailable until an operator accepts the possible data loss.
 */

import { quorumOf } from '../consistency-level.ts';
import type { NodeId, PartitionId } from '../identity.ts';
import type { OwnerClass } from '../layout/owner-class.ts';
import type { AcceptorGroups } from './acceptor-groups.ts';
import { type ClusterMap, membersOf, type VotingStore } from './cluster-map.ts';
import { roundMax } from './stamp.ts';

type Buckets = Pick<ClusterMap, 'present' | 'change'>;

export function hasLinearizableBuckets(map: Buckets): boolean {
  return copiesOfLinearizable(map).length > 0;
}

function copiesOfLinearizable({ present, change }: Buckets): readonly number[] {
  return [present, ...(change === undefined ? [] : [change.other])].flatMap(({ buckets }) =>
    buckets.flatMap(({ conflictPolicy, replication }) =>
      conflictPolicy === 'linearizable' ? [replication] : [],
    ),
  );
}

/**
 * Returns true if the node has a replacement store that isn't allowed to vote yet. If `store` is given, the replacement must also
 * have that replica ID.
 */
export function isAwaitingVote(
  { voters }: Pick<ClusterMap, 'voters'>,
  node: NodeId,
  store?: number,
): boolean {
  const next = voters?.find((voter) => voter.node === node)?.next;
  return next !== undefined && (store === undefined || next === store);
}

export interface KnownStores {
  /** Returns the replica ID of a member's current store, or `undefined` if the member is down. */
  readonly storeOf: (node: NodeId) => number | undefined;
  /** Returns true if a `next` store is in sync with the other replicas of its keys. */
  readonly isLevel: (store: number) => boolean;
}

/** Returns the voting stores for `draft`, or `undefined` if it needs none. */
export function votersOf(
  draft: Buckets & Pick<ClusterMap, 'lost' | 'voters'>,
  { storeOf, isLevel: isInSync }: KnownStores,
): readonly VotingStore[] | undefined {
  const { present, change, lost, voters: before } = draft;
  if (before === undefined && !hasLinearizableBuckets(draft)) return undefined;
  const members = membersOf(draft);
  const owners = new Set(
    [present, ...(change?.step === 'joint' ? [change.other] : [])].flatMap((arrangement) =>
      arrangement.members.map(({ id }) => id),
    ),
  );
  return members.flatMap(({ id: node }): VotingStore[] => {
    const known = before?.find((voter) => voter.node === node);
    const store = storeOf(node);
    const isUsable = store !== undefined && !lost.includes(store);
    if (known === undefined) return isUsable ? [{ node, store }] : [];
    if (store === known.store) return [{ node, store }];
    const lostStore = { node, store: known.store, ...(known.isGivenUp && { isGivenUp: known.isGivenUp }) };
    if (!isUsable) return [lostStore];
    // The new store doesn't have to catch up if the member isn't a replica yet, or if the cluster has no other members.
    if (!owners.has(node) || members.length === 1) return [{ node, store }];
    if (known.next === store && isInSync(store)) return [{ node, store }];
    return [{ ...lostStore, next: store }];
  });
}

/**
 * How far the ballot floor rises when a partition loses most of its stores. This must exceed the number of ballots that a partition
 * uses between two such losses.
 */
const ballotsSkipped = 2 ** 18;

/**
 * Returns the ballot floor for the next map. The floor rises when most members of some replica set may have lost their stores. The
 * survivors may not have seen the latest ballots, and reusing a ballot could issue the same version of a key twice.
 */
export function roundsFromOf(
  before: Pick<ClusterMap, 'voters' | 'lost' | 'roundsFrom'>,
  next: Buckets & Pick<ClusterMap, 'voters' | 'lost'>,
): number | undefined {
  const { roundsFrom } = before;
  const replaced = replacedVoters(before, next);
  const gone = new Set([...lostVoters(next), ...replaced]);
  const known = new Set(lostVoters(before));
  const copies = Math.min(...copiesOfLinearizable(next), next.voters?.length ?? 0);
  const isNew = replaced.length > 0 || [...gone].some((node) => !known.has(node));
  if (gone.size < quorumOf(copies) || !isNew) return roundsFrom;
  return Math.min((roundsFrom ?? 0) + ballotsSkipped, roundMax - ballotsSkipped);
}

/**
 * Returns the members whose new store gets a vote immediately, without first syncing with the other replicas. Such a store has none
 * of the old store's promises. See `votersOf`.
 */
function replacedVoters(
  before: Pick<ClusterMap, 'voters'>,
  next: Pick<ClusterMap, 'voters'>,
): readonly NodeId[] {
  const stores = new Map(before.voters?.map((voter) => [voter.node, [voter.store, voter.next]]));
  return (next.voters ?? [])
    .filter(({ node, store }) => stores.get(node)?.includes(store) === false)
    .map(({ node }) => node);
}

function lostVoters({ voters = [], lost }: Pick<ClusterMap, 'voters' | 'lost'>): readonly NodeId[] {
  return voters
    .filter(({ store, next }) => next !== undefined || lost.includes(store))
    .map(({ node }) => node);
}

/** Maps a partition's replica sets to groups of voting stores. A decision needs a majority in each group. */
export function votingGroups(
  owners: readonly (readonly NodeId[])[],
  voters: ReadonlyMap<NodeId, VotingStore>,
): AcceptorGroups {
  const groups: (readonly number[])[] = [];
  for (const nodes of owners) {
    // A member that has no voting store in the map can't vote, but still counts toward the group's size.
    groups.push(nodes.map((node) => voters.get(node)?.store ?? unnamed));
    if (nodes.some((node) => voters.get(node)?.next !== undefined))
      groups.push(nodes.map((node) => voters.get(node)?.next ?? voters.get(node)?.store ?? unnamed));
  }
  return groups;
}

/** A replica ID that no store has. */
const unnamed = 0;

/** A set of linearizable keys that have the same replicas. One Paxos promise covers all of them. */
export interface KeyPartition {
  readonly ownerClass: OwnerClass;
  readonly partition: PartitionId;
}

/** A key and its partition. Promises are made per partition. */
export interface AskedKey extends KeyPartition {
  readonly recordKey: Uint8Array;
}
