/**
 * Which data stores vote on linearizable keys. Owners vote as stores and not as nodes (see `OwnerGroups`), and only a cluster map can give a
 * store the vote of a member.
 *
 * - The first map with a linearizable bucket names the stores of all members. There is nothing yet that one of them could have forgotten.
 * - A member that comes is named before it owns anything.
 * - A member whose store is lost gets a vote again in two maps. The first names the new store as `next`. Once that store holds all that the other
 *   owners hold, the second one puts it in the place of the lost one.
 * - Where most owners of a key have lost their stores, the others may not know its newest state. They go on when somebody has accepted that.
 */

import { quorumOf } from '../coordinator/consistency-level.ts';
import type { NodeId, PartitionId } from '../identity.ts';
import type { OwnerGroups } from '../linearizable/owner-groups.ts';
import { roundMax } from '../linearizable/stamp.ts';
import { type ClusterMap, membersOf, type VotingStore } from './cluster-map.ts';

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

/** Whether the map names a new store of the node that has no vote yet. `store`: it has to be this one. */
export function isAwaitingVote(
  { voters }: Pick<ClusterMap, 'voters'>,
  node: NodeId,
  store?: number,
): boolean {
  const next = voters?.find((voter) => voter.node === node)?.next;
  return next !== undefined && (store === undefined || next === store);
}

export interface KnownStores {
  /** The replica id of a member's present store. `undefined`: the member is down, and it is not known. */
  readonly storeOf: (node: NodeId) => number | undefined;
  /** Whether a store that is `next` holds all that the other owners of its keys hold. */
  readonly isLevel: (store: number) => boolean;
}

/** The voters of the map that `draft` describes, or `undefined` if it needs none. */
export function votersOf(
  draft: Buckets & Pick<ClusterMap, 'lost' | 'voters'>,
  { storeOf, isLevel: isInSync }: KnownStores,
): readonly VotingStore[] | undefined {
  const { present, change, lost, voters: before } = draft;
  if (before === undefined && !hasLinearizableBuckets(draft)) return undefined;
  const members = membersOf(draft);
  const owners = new Set(
    [present, ...(change?.step === 'both' ? [change.other] : [])].flatMap((arrangement) =>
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
    // It owns nothing yet. Or it is alone, and whatever it has is all there is.
    if (!owners.has(node) || members.length === 1) return [{ node, store }];
    if (known.next === store && isInSync(store)) return [{ node, store }];
    return [{ ...lostStore, next: store }];
  });
}

/** More rounds than a partition has between two such losses. */
const roundsLeftOut = 2 ** 18;

/**
 * The round from which leaders begin under the next map. It is raised when a majority of some owners may have lost their stores:
 * the others may not have heard of the last rounds, and no stamp may be given twice.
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
  return Math.min((roundsFrom ?? 0) + roundsLeftOut, roundMax - roundsLeftOut);
}

/** Members whose store votes at once, though it has promised nothing and was not compared: see `votersOf`. */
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

/** The owners of a partition as voters. `owners`: the nodes of which each group needs a majority. */
export function votingGroups(
  owners: readonly (readonly NodeId[])[],
  voters: ReadonlyMap<NodeId, VotingStore>,
): OwnerGroups {
  const groups: (readonly number[])[] = [];
  for (const nodes of owners) {
    // A member without a store never answers, but it still counts.
    groups.push(nodes.map((node) => voters.get(node)?.store ?? unnamed));
    if (nodes.some((node) => voters.get(node)?.next !== undefined))
      groups.push(nodes.map((node) => voters.get(node)?.next ?? voters.get(node)?.store ?? unnamed));
  }
  return groups;
}

/** No store has this replica id. */
const unnamed = 0;

/** Linearizable keys with the same owners. One promise covers all of them. */
export interface KeyPartition {
  /** N of their buckets. */
  readonly replication: number;
  readonly partition: PartitionId;
}
