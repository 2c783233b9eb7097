/** Chooses the replicas that a scan reads, and avoids those that have failed or may lack writes. */

import type { NodeContext } from '../context/node-context.ts';
import {
  countIn,
  lackingGroup,
  mostResponses,
  nearestReplicas,
  type ResponseGroup,
} from '../core/consistency-level.ts';
import {
  notEnoughReplicas,
  OperationError,
  type ReplicaFailure,
  shortfallOf,
  unmetLevel,
} from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import { areRegional, isReliable, type PartitionState } from '../core/partition-state.ts';
import { sleep } from '../env/async.ts';
import { completeGroups, exportAdvice } from './core/export-replicas.ts';

export interface ReplicaChoiceDependencies extends Pick<NodeContext, 'env' | 'layout'> {
  /** Returns the nodes that are up, nearest first. */
  readonly nearest: (nodes: readonly NodeId[]) => readonly NodeId[];
}

/** A partition's replicas, and how many of them must respond. */
export interface ScannedOwners {
  readonly ownerClass: OwnerClass;
  readonly groups: readonly ResponseGroup[];
  readonly mapVersion: number;
  /** True for a linearizable bucket, where a new store is in no group until it has caught up. */
  readonly areVoters?: boolean;
}

/** Makes a scan rely only on complete partitions, and only on the replicas that it has listed. */
export interface ReplicaMerge {
  /** True to read whichever replicas are up, and to skip a partition that has none. */
  readonly allowsIncomplete: boolean;
  /** Combines one or more records of a key. Returns `undefined` if the key must be read instead. */
  merge(records: readonly Uint8Array[]): Uint8Array | undefined;
}

export type Replicas = readonly [NodeId, ...NodeId[]];

/** The maximum number of attempts to read one batch of keys when replicas fail. */
export const attemptsMax = 8;
export const pauseMs = 100;
/** How long to wait for a new cluster map. A new map normally reaches all nodes in less time than this. */
const newMapMs = 10_000;

export class ReplicaFailures {
  /** The replicas that have failed, least recent first. They are retried in that order, but only if too few other replicas are up. */
  readonly reasons: Map<NodeId, ReplicaFailure['reason']> = new Map();
  readonly #counts = new Map<NodeId, number>();

  has(node: NodeId): boolean {
    return this.reasons.has(node);
  }

  countOf(node: NodeId): number {
    return this.#counts.get(node) ?? 0;
  }

  add(node: NodeId, reason: ReplicaFailure['reason']): void {
    this.reasons.delete(node);
    this.reasons.set(node, reason);
    this.#counts.set(node, this.countOf(node) + 1);
  }
}

/** The choice for one partition, or for several with the same replicas. */
export class ReplicaChoice {
  readonly #deps: ReplicaChoiceDependencies;
  readonly #failures: ReplicaFailures;
  readonly #merge: ReplicaMerge | undefined;
  /** The replicas whose latest page said that they may lack writes. */
  readonly #lacking = new Set<NodeId>();

  constructor(dependencies: ReplicaChoiceDependencies, failures: ReplicaFailures, merge?: ReplicaMerge) {
    this.#deps = dependencies;
    this.#failures = failures;
    this.#merge = merge;
  }

  /** Takes note of the state that came with a replica's page. */
  noteState(owners: ScannedOwners, node: NodeId, state: PartitionState = 'complete'): void {
    const counts =
      this.#merge === undefined ? isReliable(state, areRegional(owners.groups)) : state === 'complete';
    if (counts) this.#lacking.delete(node);
    else this.#lacking.add(node);
  }

  /** Returns true if the pages of these replicas are enough, given their states. */
  isMetBy(owners: ScannedOwners, replicas: readonly NodeId[]): boolean {
    return lackingGroup(this.groupsOf(owners), (node) => replicas.includes(node)) === undefined;
  }

  /** Returns the responses that this scan needs, given what it has learned about the replicas. */
  groupsOf({ groups, areVoters }: ScannedOwners): readonly ResponseGroup[] {
    const replicas = this.#merge;
    if (replicas?.allowsIncomplete !== true) {
      const acceptsAny = replicas === undefined && areVoters === true;
      return this.#lacking.size === 0 || acceptsAny
        ? groups
        : completeGroups(groups, this.#isLacking, this.#isUp);
    }
    const up = groups.flatMap(({ nodes }) => nodes).filter(this.#isUp);
    const working = up.filter((node) => this.#failures.countOf(node) < attemptsMax / 2);
    const nodes = working.length > 0 ? working : up;
    return nodes.length === 0 ? [] : [{ nodes, responses: nodes.length }];
  }

  readonly #isLacking = (node: NodeId): boolean => this.#lacking.has(node);
  readonly #isUp = (node: NodeId): boolean => this.#deps.nearest([node]).length > 0;

  /** Throws OperationError if too few replicas are up. */
  choose(owners: ScannedOwners): Replicas {
    const groups = this.groupsOf(owners);
    const [first] = groups;
    const nodes =
      first !== undefined && groups.length === 1
        ? first.nodes
        : [...new Set(groups.flatMap((group) => group.nodes))];
    const up = this.#deps.nearest(nodes);
    const hasFailed = (node: NodeId): boolean => this.#failures.has(node);
    const ordered =
      this.#failures.reasons.size === 0
        ? up
        : [
            ...up.filter((node) => !hasFailed(node)),
            ...[...this.#failures.reasons.keys()].filter((node) => up.includes(node)),
          ];
    const chosen = nearestReplicas(groups, ordered);
    if (chosen !== undefined && chosen.length > 0) return chosen as unknown as Replicas;
    // An empty `groups` means that the partition currently has no replicas.
    const nobody = { kind: 'not-enough-replicas', required: 1, alive: 0 } as const;
    const lacking = lackingGroup(groups, this.#isUp);
    if (lacking === undefined) throw new OperationError(nobody);
    // A scan of voters or an export has no weaker level to recommend.
    const advice =
      owners.areVoters === true || this.#merge !== undefined || this.#lacking.size > 0
        ? exportAdvice(lacking, this.#isLacking, this.#isUp)
        : undefined;
    throw notEnoughReplicas(lacking, countIn(lacking, this.#isUp), advice);
  }

  failure(owners: ScannedOwners): OperationError {
    const groups = this.groupsOf(owners);
    const failures = [...this.#failures.reasons].map(([node, reason]) => ({ node, reason }));
    const replicas = new Set(groups.flatMap(({ nodes }) => nodes));
    const isIntact = (node: NodeId): boolean => !this.#failures.has(node);
    const lacking = lackingGroup(groups, isIntact);
    const shortfall =
      lacking?.region === undefined
        ? { required: mostResponses(groups), answered: [...replicas].filter(isIntact).length }
        : shortfallOf(lacking, countIn(lacking, isIntact));
    const alive = this.#deps.nearest([...replicas]).length;
    return unmetLevel({ outcome: 'not-a-write', ...shortfall, alive, failures });
  }
}

/** Waits for the next cluster map, with a timeout. It may never arrive, because this node may be up to date, or the peer may revert. */
export async function newerMap(
  { env, layout }: ReplicaChoiceDependencies,
  mapVersion: number,
): Promise<void> {
  await Promise.race([layout.reached(mapVersion + 1), sleep(env.timers, newMapMs)]);
}
