/**
 * Consistency levels: which replicas must respond, and how many of them. The table is the contract of `docs/concepts/consistency.md`.
 * The names are Cassandra's, so that nobody has to learn new ones.
 *
 * A level is met among groups of nodes. A key has one group, its N home replicas. While its owners change it has two, the old
 * owners and the new ones, and the level must be met in each. A node that is in both groups counts in both.
 */

import type { NodeId } from '../identity.ts';

export type ConsistencyLevel =
  | 'any'
  | 'one'
  | 'two'
  | 'three'
  | 'quorum'
  | 'all'
  | 'local-one'
  | 'local-quorum'
  | 'each-quorum'
  /** Of linearizable buckets, and only of them. Their operations are carried out by `src/linearizable`. */
  | 'linearizable';

/** What a request asks for: a named level, or an explicit number of replicas from 1 to N. */
export type Strength =
  | { readonly kind: 'level'; readonly level: ConsistencyLevel }
  | { readonly kind: 'replicas'; readonly count: number };

export function areSameStrengths(one: Strength, other: Strength): boolean {
  if (one.kind === 'level') return other.kind === 'level' && one.level === other.level;
  return other.kind === 'replicas' && one.count === other.count;
}

/** Nodes of which a certain number must answer. */
export interface ResponseGroup {
  readonly nodes: readonly NodeId[];
  readonly responses: number;
}

export type Requirement =
  | {
      readonly kind: 'required';
      /** At least one. Each of them must have its answers. */
      readonly groups: readonly ResponseGroup[];
      /** True for ANY: a hint stored durably counts as an answer. */
      readonly hintCounts: boolean;
    }
  | InvalidLevel;

/** What a level needs of N replicas. */
export type ResponsesNeeded =
  | { readonly kind: 'required'; readonly responses: number; readonly hintCounts: boolean }
  | InvalidLevel;

export interface InvalidLevel {
  readonly kind: 'invalid';
  readonly problem: string;
}

/** The majority of N replicas: two of them always share one. */
export function quorumOf(n: number): number {
  return Math.floor(n / 2) + 1;
}

/**
 * How many of the N - 1 other replicas must have answered, intact, before their records may replace a damaged one. Then at least
 * one replica of every majority that the damaged replica was part of has answered, so nothing that it acknowledged is forgotten.
 */
export function restoreResponsesOf(n: number): number {
  return Math.min(n - 1, n - quorumOf(n) + 1);
}

/** The same for each set of owners. A damaged replica needs the answers of the sets to which it belongs. */
export function restoreGroupsOf(owners: readonly (readonly NodeId[])[]): readonly ResponseGroup[] {
  return owners.map((nodes) => ({ nodes, responses: restoreResponsesOf(nodes.length) }));
}

/** A majority of each set of owners. */
export function quorumGroupsOf(owners: readonly (readonly NodeId[])[]): readonly ResponseGroup[] {
  return owners.map((nodes) => ({ nodes, responses: quorumOf(nodes.length) }));
}

/**
 * What an operation of this strength needs of the sets of nodes that own its key: one set, or two while the owners change. Whoever took the
 * request has checked its strength against the bucket's N. If the bucket is getting fewer copies, all of them are enough.
 */
export function requirementOf(
  strength: Strength,
  owners: readonly (readonly NodeId[])[],
  operation: 'read' | 'write',
): Requirement {
  // Created with its final length, because every operation makes one, and a growing list reserves room for 17.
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

function strengthWithin(strength: Strength, n: number): Strength {
  if (strength.kind === 'replicas') return strength.count > n ? { kind: 'replicas', count: n } : strength;
  const isAbove = (strength.level === 'two' && n < 2) || (strength.level === 'three' && n < 3);
  return isAbove ? { kind: 'level', level: 'all' } : strength;
}

/** How many nodes of a group are among those that `has` knows. */
export function countIn({ nodes }: ResponseGroup, has: (node: NodeId) => boolean): number {
  let count = 0;
  for (const node of nodes) if (has(node)) count++;
  return count;
}

/** The first group that still lacks answers after the nodes that `has` knows have answered. `undefined`: the level is met. */
export function lackingGroup(
  groups: readonly ResponseGroup[],
  has: (node: NodeId) => boolean,
): ResponseGroup | undefined {
  for (const group of groups) if (countIn(group, has) < group.responses) return group;
  return undefined;
}

/** Picks as few replicas as the level needs from `nearest`, in order. Returns `undefined` if there are too few. */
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

/** Nodes are counted as bits, by their index in a list of at most this many. */
export const replicasMax = 30;
export const allBits = -1;

/** Of each group, the bits of its nodes by their places in `order`. `undefined`: there is one group, and all nodes are in it. */
export function bitsOfGroups(
  groups: readonly ResponseGroup[],
  order: readonly NodeId[],
): readonly number[] | undefined {
  return groups.length === 1 ? undefined : groups.map((group) => bitsOfGroup(group, order));
}

function bitsOfGroup({ nodes }: ResponseGroup, order: readonly NodeId[]): number {
  let bits = 0;
  for (const [at, node] of order.entries()) if (nodes.includes(node)) bits |= 1 << at;
  return bits;
}

/** Of 32 bits, how many are set: pairs, then fours, then bytes are added up side by side (Hacker's Delight, section 5-1). */
export function countBits(bits: number): number {
  let sums = bits - ((bits >>> 1) & 0x55555555);
  sums = (sums & 0x33333333) + ((sums >>> 2) & 0x33333333);
  return Math.imul((sums + (sums >>> 4)) & 0x0f0f0f0f, 0x01010101) >>> 24;
}

/** The answers that the most demanding group needs. */
export function mostResponses(groups: readonly ResponseGroup[]): number {
  let most = 0;
  for (const { responses } of groups) if (responses > most) most = responses;
  return most;
}

/** This level of reads, or QUORUM if that asks more of N replicas. */
export function quorumAtLeast(level: ConsistencyLevel, n: number): Strength {
  const wanted: Strength = { kind: 'level', level };
  const needed = responsesNeeded(wanted, n, 'read');
  const isEnough = needed.kind === 'required' && needed.responses >= quorumOf(n);
  return isEnough ? wanted : { kind: 'level', level: 'quorum' };
}

/** Answers that `strength` needs from N replicas. A level above N is invalid, never silently lowered. */
export function responsesNeeded(strength: Strength, n: number, operation: 'read' | 'write'): ResponsesNeeded {
  if (strength.kind === 'replicas') {
    const { count } = strength;
    if (Number.isInteger(count) && count >= 1 && count <= n) return required(count);
    return {
      kind: 'invalid',
      problem: `replicas (${count}) must be from 1 to the bucket's replication (${n})`,
    };
  }
  switch (strength.level) {
    case 'any':
      if (operation === 'write') return { kind: 'required', responses: 1, hintCounts: true };
      return {
        kind: 'invalid',
        problem: 'level ANY is for writes only: a hint cannot be read',
      };
    case 'one':
    case 'local-one':
      return required(1);
    case 'two':
      return atMost(2, n, 'TWO');
    case 'three':
      return atMost(3, n, 'THREE');
    // One data centre for now, so the three mean the same.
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
          'level LINEARIZABLE is for buckets with conflict_policy linearizable: create one, or name another level',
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
    problem: `level ${name} needs ${responses} replicas, the bucket has ${n}`,
  };
}
