/**
 * The cluster map is a versioned document that lists the members and buckets, and thereby determines the replicas of every key. The
 * voters of each map choose the next one. Map 1 is derived from the configuration file and is never stored.
 *
 * A membership change has three phases:
 * - `copy`: the new replicas copy the data, and only the old replicas count toward quorums.
 * - `joint`: every request must meet its consistency level among both the old and the new replicas.
 * - `cleanup`: only the new replicas count. The former replicas transfer their remaining data and drop it.
 */

import type { NodeId, PartitionId } from '../identity.ts';
import type { Bucket } from '../layout/bucket.ts';
import type { LayoutMember } from '../layout/layout.ts';
import type { AccessPolicy } from './access-policy.ts';
import type { SettledStore } from './settled-stores.ts';

export interface MapMember extends LayoutMember {
  readonly host: string;
  readonly clientPort: number;
  readonly peerPort: number;
  readonly httpPort: number;
  /** The number of shards of the member's machine (`shards.ts`). Absent if the machine has none. */
  readonly shards?: number | undefined;
}

/** The members and buckets, which together determine placement. */
export interface Arrangement {
  readonly members: readonly MapMember[];
  readonly buckets: readonly Bucket[];
}

export type ChangeStep = 'copy' | 'joint' | 'cleanup';

/** The released name of each phase, which encoded maps and the log use. */
export const storedSteps = { copy: 'copy', joint: 'both', cleanup: 'tidy' } as const;

export interface LayoutChange {
  readonly step: ChangeStep;
  /** The target arrangement in the copy and joint phases, and the former one in the cleanup phase. */
  readonly other: Arrangement;
  /** Members that were declared lost. No phase waits for them. */
  readonly without?: readonly NodeId[];
  /**
   * The buckets whose copying to a region was canceled. An earlier plan gave them copies in that region, and
   * the plan that replaced it doesn't.
   */
  readonly withdrawn?: readonly string[];
}

/** A vote belongs to a store, not to a node. A node with an empty disk has a new store and can't vote. */
export interface VoterEntry {
  readonly node: NodeId;
  /** The replica ID of the store. */
  readonly store: number;
}

/**
 * The store that casts a member's vote on linearizable keys. If the member gets a new store, the new store lacks the old one's
 * Paxos promises and accepted writes. It therefore can't vote until a cluster map lists it as a voting store.
 */
export interface VotingStore extends VoterEntry {
  /**
   * The replica ID of the store that will replace the lost `store`. Until the replacement is in sync, a
   * decision needs two majorities: one in the replica set with the old store, and one in the set with the new
   * store.
   */
  readonly next?: number;
  /** Set if an operator has accepted the loss of any data that only `store` held. */
  readonly isGivenUp?: true;
}

export interface DeletedBucket {
  readonly name: string;
  /** The version of the map that deleted the bucket. */
  readonly by: number;
  /** True once all members have dropped the bucket's data, so the name can be reused. */
  readonly isGone: boolean;
}

export interface ClusterMap {
  /** The map version, starting at 1. */
  readonly number: number;
  readonly clusterId: string;
  /** The number of partitions (Q). See `Layout`. */
  readonly partitions: number;
  /** The default replication factor. */
  readonly replication: number;
  /** Identifies the initial configuration from which every node derived map 1. Nodes compare this value during the handshake. */
  readonly origin: string;
  /** The arrangement that is currently in effect. */
  readonly present: Arrangement;
  readonly change: LayoutChange | undefined;
  /** The voters for the next map. Empty in map 1 (see `voters.ts`). */
  readonly deciders: readonly VoterEntry[];
  /** The replica IDs of stores that were declared lost and may never rejoin. */
  readonly lost: readonly number[];
  /** See `settled-stores.ts`. Absent until the first change completes. */
  readonly settled?: readonly SettledStore[];
  /** See `deleted-buckets.ts`. Absent if no bucket was ever deleted. */
  readonly deleted?: readonly DeletedBucket[];
  /** `deleted` may omit the deletions up to this map version. Absent if it omits none. */
  readonly forgottenUpTo?: number;
  /** The stores that vote on linearizable keys (`voting-stores.ts`), sorted by node. Absent if no bucket was ever linearizable. */
  readonly voters?: readonly VotingStore[];
  /** Leaders of linearizable keys must use ballots above this one. See `roundsFromOf` and `revision-floor.ts`. */
  readonly roundsFrom?: number;
  /** The highest owner class of any earlier map (`region-classes.ts`). Absent if the cluster has no regions. */
  readonly lastClass?: number;
  /**
   * If the cluster was created without regions, this is the name that its first region was given later. See
   * `firstRegionOf`.
   */
  readonly firstRegion?: string;
  /** The access control policy. If it is absent, access is unrestricted. */
  readonly access?: AccessPolicy;
}

export function hasRegions({ present }: Pick<ClusterMap, 'present'>): boolean {
  return present.members[0]?.region !== undefined;
}

/** Returns the arrangement that the cluster is moving to, or the present one if no change is in progress. */
export function targetOf({ present, change }: Pick<ClusterMap, 'present' | 'change'>): Arrangement {
  return change === undefined || change.step === 'cleanup' ? present : change.other;
}

/** Returns all members, including joining and leaving ones, sorted by ID. */
export function membersOf({ present, change }: Pick<ClusterMap, 'present' | 'change'>): readonly MapMember[] {
  const byId = new Map<NodeId, MapMember>();
  for (const member of change?.other.members ?? []) byId.set(member.id, member);
  for (const member of present.members) byId.set(member.id, member);
  return [...byId.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
}

export function memberIdsOf(map: Pick<ClusterMap, 'present' | 'change'>): readonly NodeId[] {
  return membersOf(map).map(({ id }) => id);
}

/**
 * Returns true if a removed node is known to have transferred all its data. `map` no longer lists the node,
 * and `before` is the node's previous map. Every phase waits for a leaving member to finish its work, unless
 * the member was declared lost. A node that has skipped a map can't tell whether it was declared lost, so the
 * result is false.
 */
export function hasTransferredAllData(node: NodeId, map: ClusterMap, before: ClusterMap): boolean {
  return map.number === before.number + 1 && before.change?.without?.includes(node) !== true;
}

/** The nodes that serve a partition, grouped by role. */
export interface PartitionOwners {
  /** The nodes that count toward quorums: the union of all groups. */
  readonly replicas: readonly NodeId[];
  /** The replica sets that must each meet the consistency level. There are two in the joint phase, and one otherwise. */
  readonly groups: readonly (readonly NodeId[])[];
  /** The nodes that may create new versions. */
  readonly coordinatingReplicas: readonly NodeId[];
  /** New replicas that receive every write but don't count toward quorums yet. */
  readonly learners: readonly NodeId[];
}

/** A partition whose replicas are changing. */
export interface ChangedPartition {
  readonly partition: PartitionId;
  readonly present: readonly NodeId[];
  /** The new replicas or, in the cleanup phase, the former ones. */
  readonly other: readonly NodeId[];
}

const noNodes: readonly NodeId[] = [];

/** `other` holds the partition's replicas in the other arrangement, or is `undefined` if no change is in progress. */
export function partitionOwners(
  present: readonly NodeId[],
  step: ChangeStep | undefined,
  other: readonly NodeId[] | undefined,
): PartitionOwners {
  const settled = { replicas: present, groups: [present], coordinatingReplicas: present, learners: noNodes };
  if (step === undefined || step === 'cleanup' || other === undefined) return settled;
  const added = other.filter((node) => !present.includes(node));
  if (added.length === 0 && other.length === present.length) return settled;
  if (step === 'copy') return { ...settled, learners: added };
  return {
    replicas: [...present, ...added],
    groups: [present, other],
    coordinatingReplicas: present,
    learners: noNodes,
  };
}

/** Serializes a map for the disk and the network. The property names are part of the format and must not change. */
export function encodeMap(map: ClusterMap): string {
  const { change } = map;
  if (change === undefined) return JSON.stringify(map);
  // Nodes compare and hash the text, so the properties must keep their order.
  return JSON.stringify({ ...map, change: { ...change, step: storedSteps[change.step] } });
}

/** Returns `undefined` if the text is not a valid map. */
export function decodeMap(text: string): ClusterMap | undefined {
  let map: ClusterMap;
  try {
    map = JSON.parse(text) as ClusterMap;
  } catch {
    return undefined;
  }
  const isWhole =
    Number.isSafeInteger(map?.number) &&
    map.number >= 1 &&
    isArrangement(map.present) &&
    (map.change === undefined || isArrangement(map.change.other)) &&
    Array.isArray(map.deciders) &&
    Array.isArray(map.lost) &&
    (map.deleted === undefined || Array.isArray(map.deleted)) &&
    (map.access === undefined || isPolicy(map.access));
  if (!isWhole) return undefined;
  if (map.change === undefined) return map;
  const step = stepOfStored(map.change.step);
  return step && { ...map, change: { ...map.change, step } };
}

function stepOfStored(name: string): ChangeStep | undefined {
  return (Object.keys(storedSteps) as ChangeStep[]).find((step) => storedSteps[step] === name);
}

function isPolicy({ mode, roles, identities, tokens }: AccessPolicy): boolean {
  return typeof mode === 'string' && [roles, identities, tokens].every((part) => Array.isArray(part));
}

function isArrangement(value: Arrangement | undefined): boolean {
  return Array.isArray(value?.members) && value.members.length > 0 && Array.isArray(value.buckets);
}
