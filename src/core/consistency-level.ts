/**
 * Consistency levels, as specified in `docs/concepts/consistency.md`. The names are the familiar ones from Cassandra.
 *
 * A level is met within groups of nodes. A key normally has one group, its N replicas. During a membership change it has two, the
 * old and the new replicas, and the level must be met in each. A node that is in both groups counts in both.
 *
 * In a cluster with regions, LOCAL_ONE and LOCAL_QUORUM count only the local replicas of each replica set
 * (`localSetOf`). EACH_QUORUM splits each replica set into one group per region.
 */

import type { NodeId } from './identity.ts';

/** The order is that of the API's enum. `linearizable` is only for linearizable buckets, whose operations run in `src/linearizable`. */
export const consistencyLevels = [
  'any',
  'one',
  'two',
  'three',
  'quorum',
  'all',
  'local-one',
  'local-quorum',
  'each-quorum',
  'linearizable',
] as const;

export type ConsistencyLevel = (typeof consistencyLevels)[number];

/** The consistency that a request asks for: either a named level or a number of replicas from 1 to N. */
export type Strength = (
  | { readonly kind: 'level'; readonly level: ConsistencyLevel }
  | { readonly kind: 'replicas'; readonly count: number }
) & {
  /** The region of the node that the client called, even if the request was forwarded. Absent if the cluster has no regions. */
  readonly region?: string | undefined;
};

export function inRegion(strength: Strength, region: string | undefined): Strength {
  return region === strength.region ? strength : { ...strength, region };
}

export function isLocalLevel(strength: Strength): boolean {
  return strength.kind === 'level' && (strength.level === 'local-one' || strength.level === 'local-quorum');
}

/** Returns true if the level is local and the cluster has regions. */
export function staysLocal(strength: Strength): boolean {
  return strength.region !== undefined && isLocalLevel(strength);
}

export function areSameStrengths(one: Strength, other: Strength): boolean {
  if (one.region !== other.region) return false;
  if (one.kind === 'level') return other.kind === 'level' && one.level === other.level;
  return other.kind === 'replicas' && one.count === other.count;
}

/** A set of nodes and the number of them that must respond. */
export interface ResponseGroup {
  readonly nodes: readonly NodeId[];
  readonly responses: number;
  /** Set if the group consists of the replicas in one region. */
  readonly region?: string | undefined;
}

export type Demand = Omit<ResponseGroup, 'nodes'>;

/**
 * Returns a node's region. If the cluster has no regions, callers pass `undefined` in place of this function.
 */
export type RegionOf = (node: NodeId) => string | undefined;

/** Returns the replicas in the region. If the region has no replica, returns all replicas. */
export function localSetOf(
  replicas: readonly NodeId[],
  region: string | undefined,
  regionOf: RegionOf | undefined,
): readonly NodeId[] {
  if (regionOf === undefined) return replicas;
  const local = replicas.filter((node) => regionOf(node) === region);
  return local.length > 0 ? local : replicas;
}

type RegionSet = Omit<ResponseGroup, 'responses'>;

function splitByRegion(replicas: readonly NodeId[], regionOf: RegionOf): readonly RegionSet[] {
  return [...Map.groupBy(replicas, (node) => regionOf(node))].map(([region, nodes]) => ({ region, nodes }));
}

/** Returns the parts of one replica set that must each meet the level. */
function setsOf(strength: Strength, replicas: readonly NodeId[], regionOf: RegionOf): readonly RegionSet[] {
  if (strength.kind === 'level' && strength.level === 'each-quorum') return splitByRegion(replicas, regionOf);
  const nodes = isLocalLevel(strength) ? localSetOf(replicas, strength.region, regionOf) : replicas;
  return [nodes === replicas ? { nodes } : { nodes, region: strength.region }];
}

export type Requirement =
  | {
      readonly kind: 'required';
      /** Never empty. Every group must get its required responses. */
      readonly groups: readonly ResponseGroup[];
      /** True for ANY, where a durable hint counts as a response. */
      readonly hintCounts: boolean;
    }
  | InvalidLevel;

export type ResponsesNeeded =
  | { readonly kind: 'required'; readonly responses: number; readonly hintCounts: boolean }
  | InvalidLevel;

export interface InvalidLevel {
  readonly kind: 'invalid';
  readonly problem: string;
}

/** Returns the size of a majority of N replicas. Any two majorities overlap. */
export function quorumOf(n: number): number {
  return Math.floor(n / 2) + 1;
}

export function areMajorities(groups: readonly ResponseGroup[]): boolean {
  return groups.every(({ nodes, responses }) => responses >= quorumOf(nodes.length));
}

/**
 * Returns how many of the other N - 1 replicas must return intact records before a corrupt record may be replaced. Any set of that
 * size overlaps every majority that included the corrupt replica, so no acknowledged quorum write is lost.
 */
export function restoreResponsesOf(n: number): number {
  return Math.min(n - 1, n - quorumOf(n) + 1);
}

/**
 * Returns the responses needed to replace a corrupt record. Only the groups that contain the corrupt replica
 * have to respond. The replica may have acknowledged a write as part of a global majority or of its region's
 * majority, so the responses must overlap both kinds of majority.
 */
export function restoreGroupsOf(
  owners: readonly (readonly NodeId[])[],
  regionOf?: RegionOf,
): readonly ResponseGroup[] {
  const whole = owners.map((nodes): RegionSet => ({ nodes }));
  const regional = regionOf === undefined ? [] : owners.flatMap((nodes) => splitByRegion(nodes, regionOf));
  return [...whole, ...regional].map((set) => ({ ...set, responses: restoreResponsesOf(set.nodes.length) }));
}

const quorum: Strength = { kind: 'level', level: 'quorum' };

/**
 * Returns the quorum level for an operation's internal reads, chosen so that a local request stays in its
 * region. The local levels map to LOCAL_QUORUM, EACH_QUORUM is unchanged, and all other levels map to QUORUM.
 */
export function quorumLevelOf(strength: Strength): Strength {
  const { region } = strength;
  if (region === undefined) return quorum;
  if (isLocalLevel(strength)) return { kind: 'level', level: 'local-quorum', region };
  return strength.kind === 'level' && strength.level === 'each-quorum' ? strength : { ...quorum, region };
}

/**
 * Returns the level for a touch of a CRDT with N replicas. It is at least the requested level, and overlaps every kind of quorum,
 * because a quorum that has missed the touch would erase the value at its old expiration time (see `decideUpdate`).
 */
export function crdtTouchLevelOf(strength: Strength, n: number): Strength {
  const { region } = strength;
  const needed = responsesNeeded(strength, n, 'write');
  const responses = needed.kind === 'required' ? needed.responses : 0;
  if (region === undefined) return responses >= quorumOf(n) ? strength : quorum;
  return { kind: 'level', level: responses > quorumOf(n) ? 'all' : 'each-quorum', region };
}

/**
 * Returns the highest number of responses that any group needs. The result has a region only if all groups
 * are limited to that region.
 */
export function demandOf(groups: readonly ResponseGroup[]): Demand {
  let region = groups[0]?.region;
  for (const group of groups) if (group.region !== region) region = undefined;
  return { responses: mostResponses(groups), region };
}

/** Returns the nodes that belong to at least one of the groups. */
export function nodesWithin(groups: readonly ResponseGroup[], nodes: readonly NodeId[]): readonly NodeId[] {
  return nodes.filter((node) => groups.some((group) => group.nodes.includes(node)));
}

/**
 * Returns the responses that an operation needs from each of the key's replica sets. `strength` has already been validated against
 * the bucket's N. While N is being lowered, a set may have fewer replicas than `strength` requires. In that case, responses from
 * all replicas in the set are enough.
 */
export function requirementOf(
  strength: Strength,
  owners: readonly (readonly NodeId[])[],
  operation: 'read' | 'write',
  regionOf?: RegionOf,
): Requirement {
  if (regionOf !== undefined) return regionalRequirementOf(strength, owners, operation, regionOf);
  // Preallocate, because every operation creates this array and a growing array reserves 17 slots.
  const groups = new Array<ResponseGroup>(owners.length);
  let hintCounts = false;
  for (let at = 0; at < owners.length; at++) {
    const nodes = owners[at] as readonly NodeId[];
    const needed = responsesNeeded(strengthWithin(strength, nodes.length), nodes.length, operation);
    if (needed.kind === 'invalid') return needed;
    groups[at] = { nodes, responses: needed.responses };
    hintCounts = needed.hintCounts;
  }
  return { kind: 'required', groups, hintCounts };
}

function regionalRequirementOf(
  strength: Strength,
  owners: readonly (readonly NodeId[])[],
  operation: 'read' | 'write',
  regionOf: RegionOf,
): Requirement {
  const sets = owners.flatMap((replicas) => setsOf(strength, replicas, regionOf));
  const replicaSets = sets.map(({ nodes }) => nodes);
  const requirement = requirementOf(strength, replicaSets, operation);
  if (requirement.kind === 'invalid') return requirement;
  return { ...requirement, groups: requirement.groups.map((group, at) => ({ ...group, ...sets[at] })) };
}

function strengthWithin(strength: Strength, n: number): Strength {
  if (strength.kind === 'replicas') return strength.count > n ? { kind: 'replicas', count: n } : strength;
  const isAbove = (strength.level === 'two' && n < 2) || (strength.level === 'three' && n < 3);
  return isAbove ? { kind: 'level', level: 'all' } : strength;
}

export function countIn({ nodes }: ResponseGroup, has: (node: NodeId) => boolean): number {
  let count = 0;
  for (const node of nodes) if (has(node)) count++;
  return count;
}

/** Returns the first group with too few nodes that satisfy `has`, or `undefined` if the level is met. */
export function lackingGroup(
  groups: readonly ResponseGroup[],
  has: (node: NodeId) => boolean,
): ResponseGroup | undefined {
  for (const group of groups) if (countIn(group, has) < group.responses) return group;
  return undefined;
}

/** Picks just enough replicas to meet the level, taking them from `nearest` in order. Returns `undefined` if there are too few. */
export function nearestReplicas(
  groups: readonly ResponseGroup[],
  nearest: readonly NodeId[],
): readonly NodeId[] | undefined {
  const chosen: NodeId[] = [];
  const isChosen = (node: NodeId): boolean => chosen.includes(node);
  for (const node of nearest) {
    if (lackingGroup(groups, isChosen) === undefined) return chosen;
    const isNeeded = groups.some(
      (group) => group.nodes.includes(node) && countIn(group, isChosen) < group.responses,
    );
    if (isNeeded) chosen.push(node);
  }
  return lackingGroup(groups, isChosen) === undefined ? chosen : undefined;
}

/** The maximum number of replicas per key, 15 old and 15 new ones. The limit exists because replica sets are stored as bitmasks. */
export const replicasMax = 30;
export const allBits = -1;

/** Returns each group as a bitmask over `order`, or `undefined` if a single group contains all nodes. */
export function bitsOfGroups(
  groups: readonly ResponseGroup[],
  order: readonly NodeId[],
): readonly number[] | undefined {
  if (groups.length === 1 && containsAll(groups[0] as ResponseGroup, order)) return undefined;
  return groups.map((group) => bitsOfGroup(group, order));
}

function containsAll({ nodes }: ResponseGroup, others: readonly NodeId[]): boolean {
  if (nodes !== others) for (const node of others) if (!nodes.includes(node)) return false;
  return true;
}

function bitsOfGroup({ nodes }: ResponseGroup, order: readonly NodeId[]): number {
  let bits = 0;
  for (const [at, node] of order.entries()) if (nodes.includes(node)) bits |= 1 << at;
  return bits;
}

/** Returns the population count of a 32-bit integer (Hacker's Delight, section 5-1). */
export function countBits(bits: number): number {
  let sums = bits - ((bits >>> 1) & 0x55555555);
  sums = (sums & 0x33333333) + ((sums >>> 2) & 0x33333333);
  return Math.imul((sums + (sums >>> 4)) & 0x0f0f0f0f, 0x01010101) >>> 24;
}

export function mostResponses(groups: readonly ResponseGroup[]): number {
  let most = 0;
  for (const { responses } of groups) if (responses > most) most = responses;
  return most;
}

/**
 * Returns the level of a bulk operation in a cluster with regions. The default is EACH_QUORUM, because QUORUM
 * can miss a write at LOCAL_QUORUM. `isLocal` selects LOCAL_QUORUM, which works while other regions are
 * unreachable but may miss their recent writes.
 */
export function bulkLevelOf(isLocal: boolean | undefined): ConsistencyLevel {
  return isLocal === true ? 'local-quorum' : 'each-quorum';
}

/** Returns the stronger of the given read level and QUORUM. */
export function quorumAtLeast(level: ConsistencyLevel, n: number): ConsistencyLevel {
  const needed = responsesNeeded({ kind: 'level', level }, n, 'read');
  const isEnough = needed.kind === 'required' && needed.responses >= quorumOf(n);
  return isEnough ? level : 'quorum';
}

/** Returns the number of responses needed from N replicas. A level that needs more than N is rejected, never lowered. */
export function responsesNeeded(strength: Strength, n: number, operation: 'read' | 'write'): ResponsesNeeded {
  if (strength.kind === 'replicas') {
    const { count } = strength;
    if (Number.isInteger(count) && count >= 1 && count <= n) return required(count);
    return {
      kind: 'invalid',
      problem: `the replica count must be between 1 and the bucket's replication factor (${n}), got ${count}`,
    };
  }
  switch (strength.level) {
    case 'any':
      if (operation === 'write') return { kind: 'required', responses: 1, hintCounts: true };
      return {
        kind: 'invalid',
        problem:
          'level ANY is only valid for writes because hints cannot be read; use ONE or a stronger level',
      };
    case 'one':
    case 'local-one':
      return required(1);
    case 'two':
      return atMost(2, n, 'TWO');
    case 'three':
      return atMost(3, n, 'THREE');
    // These levels differ only in the sets that `requirementOf` applies them to.
    case 'quorum':
    case 'local-quorum':
    case 'each-quorum':
      return required(quorumOf(n));
    case 'all':
      return required(n);
    case 'linearizable':
      return {
        kind: 'invalid',
        problem:
          'level LINEARIZABLE requires a bucket with conflict_policy linearizable; create such a bucket, or use another level',
      };
  }
}

function required(responses: number): ResponsesNeeded {
  return { kind: 'required', responses, hintCounts: false };
}

function atMost(responses: number, n: number, name: string): ResponsesNeeded {
  if (responses <= n) return required(responses);
  return {
    kind: 'invalid',
    problem: `level ${name} requires ${responses} replicas, but the bucket's replication factor is ${n}`,
  };
}
