/**
 * The cluster map: one numbered text that says who the members are, which buckets there are, and so who owns each key. A change of
 * owners goes through several maps, and each of them is decided by the deciders of the map before it.
 *
 * - `copy`: the next owners fill themselves, and the present ones decide alone.
 * - `both`: every request needs its level among the present owners, and among the next ones.
 * - `tidy`: the new owners decide alone. The former ones hand over what they still hold, and drop it.
 *
 * Map 1 is what the configuration file says. Nothing is stored of it.
 */

import type { AccessPolicy } from '../access/access-policy.ts';
import type { NodeId, PartitionId } from '../identity.ts';
import type { Bucket } from '../layout/bucket.ts';
import type { LayoutMember } from '../layout/layout.ts';
import type { SettledStore } from './settled-stores.ts';

/** A member, and where it is reached. */
export interface MapMember extends LayoutMember {
  readonly host: string;
  readonly clientPort: number;
  readonly peerPort: number;
  readonly httpPort: number;
}

/** Members and buckets: all that decides who owns which key. */
export interface Arrangement {
  readonly members: readonly MapMember[];
  readonly buckets: readonly Bucket[];
}

export type ChangeStep = 'copy' | 'both' | 'tidy';

export interface LayoutChange {
  readonly step: ChangeStep;
  /** Under `copy` and `both` the next arrangement, under `tidy` the former one. */
  readonly other: Arrangement;
  /** Members that were declared lost. No step waits for them. */
  readonly without?: readonly NodeId[];
}

/** A decider is a data store and not a node: a node with an empty disk has another store, and no vote. */
export interface VoterEntry {
  readonly node: NodeId;
  /** The replica id of its store. */
  readonly store: number;
}

/**
 * The data store that votes for a member on linearizable keys. Another store of the member has forgotten what it promised and acknowledged, so
 * it has no vote until a map names it.
 */
export interface VotingStore extends VoterEntry {
  /**
   * Takes the place of `store`, which is lost. Until it holds all that the other owners hold, a decision needs a majority with the one and a
   * majority with the other.
   */
  readonly next?: number;
  /** An operator has accepted that what only `store` held is lost. */
  readonly isGivenUp?: true;
}

/** A bucket that there is no more. */
export interface DeletedBucket {
  readonly name: string;
  /** The number of the map that took it away. */
  readonly by: number;
  /** No member holds anything of it, so the name is free. */
  readonly isGone: boolean;
}

export interface ClusterMap {
  /** Counts up from 1. */
  readonly number: number;
  readonly clusterId: string;
  /** Q: see `Layout`. */
  readonly partitions: number;
  /** N of buckets that do not say. */
  readonly replication: number;
  /** What all nodes agreed on when the cluster had map 1. Greetings compare it. */
  readonly origin: string;
  /** Who decides now. */
  readonly present: Arrangement;
  readonly change: LayoutChange | undefined;
  /** Those who decide the next map. Empty in map 1: all members do, and each of them has to agree. */
  readonly deciders: readonly VoterEntry[];
  /** Stores that were declared lost, by replica id. None of them may come back. */
  readonly lost: readonly number[];
  /** See `settled-stores.ts`. Missing until a change has ended. */
  readonly settled?: readonly SettledStore[];
  /** See `deleted-buckets.ts`. Missing: none was ever deleted. */
  readonly deleted?: readonly DeletedBucket[];
  /** Sorted by node. Missing: there never was a linearizable bucket. See `voting-stores.ts`. */
  readonly voters?: readonly VotingStore[];
  /** Leaders of linearizable keys take greater rounds only. See `roundsFromOf` and `revision-floor.ts`. */
  readonly roundsFrom?: number;
  /** Who may do what. Missing: everybody may do everything. */
  readonly access?: AccessPolicy;
}

/** All nodes that take part: those that own keys, will own some, or have still to hand some over. Sorted by id. */
export function membersOf({ present, change }: Pick<ClusterMap, 'present' | 'change'>): readonly MapMember[] {
  const byId = new Map<NodeId, MapMember>();
  for (const member of change?.other.members ?? []) byId.set(member.id, member);
  for (const member of present.members) byId.set(member.id, member);
  return [...byId.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
}

/** Who counts for one partition, and for what. */
export interface PartitionOwners {
  /** The nodes that a request may count: the members of all groups, each once. */
  readonly homes: readonly NodeId[];
  /** The sets of nodes among which a level must be met: one, or two under `both`. */
  readonly groups: readonly (readonly NodeId[])[];
  /** The nodes that make new versions. */
  readonly coordinatingReplicas: readonly NodeId[];
  /** Next owners that get every write but do not count yet. */
  readonly learners: readonly NodeId[];
}

/** A partition whose owners change. */
export interface ChangedPartition {
  readonly partition: PartitionId;
  readonly present: readonly NodeId[];
  /** The next owners, under `tidy` the former ones. */
  readonly other: readonly NodeId[];
}

const nobody: readonly NodeId[] = [];

/** `other`: the homes of the partition in the other arrangement. `undefined`: no change is under way. */
export function partitionOwners(
  present: readonly NodeId[],
  step: ChangeStep | undefined,
  other: readonly NodeId[] | undefined,
): PartitionOwners {
  const settled = { homes: present, groups: [present], coordinatingReplicas: present, learners: nobody };
  if (step === undefined || step === 'tidy' || other === undefined) return settled;
  const added = other.filter((node) => !present.includes(node));
  if (added.length === 0 && other.length === present.length) return settled;
  if (step === 'copy') return { ...settled, learners: added };
  return {
    homes: [...present, ...added],
    groups: [present, other],
    coordinatingReplicas: present,
    learners: nobody,
  };
}

/** The text in which a map is stored and sent. These names may not change. */
export function encodeMap(map: ClusterMap): string {
  return JSON.stringify(map);
}

/** `undefined`: the text is no map. */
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
  return isWhole ? map : undefined;
}

function isPolicy({ mode, roles, identities, tokens }: AccessPolicy): boolean {
  return typeof mode === 'string' && [roles, identities, tokens].every((part) => Array.isArray(part));
}

function isArrangement(value: Arrangement | undefined): boolean {
  return Array.isArray(value?.members) && value.members.length > 0 && Array.isArray(value.buckets);
}
