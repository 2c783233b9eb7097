/**
 * Decides which operations overlap in a cluster with regions (docs/concepts/regions.md, "Guarantees"). The rules are counted out from
 * the definitions of the levels, and share no code with the nodes.
 *
 * An operation leaves copies in groups of replicas: all of them, its local set, or each region. A read needs responses from groups
 * too, and it must see the operation if some pair of groups can't avoid each other. If the key's replicas changed in between, that
 * must be true of every placement that was in use. Keys without regions follow `copies-left.ts`.
 */

import { type Copies, copiesLeft, quorumOf, responsesOf } from './copies-left.ts';
import type { Attempt, HistoryLevel, KeyHistory, KeyPlacement, MemoryLoss } from './history.ts';

/** A level, and the region of the node that the client called. */
export interface Request {
  readonly level: HistoryLevel;
  readonly region?: string | undefined;
}

/** A set of replicas, and how many of them must respond. */
export interface LevelGroup {
  readonly nodes: readonly string[];
  readonly responses: number;
}

/** A successful operation, and the copies that it reported or, for a read, repaired. */
export interface Stored {
  readonly attempt: Attempt;
  readonly copies: Copies;
}

type PlacedKey = Pick<KeyHistory, 'currentReplicas' | 'formerReplicas' | 'placements'>;
type Replicas = KeyPlacement['replicas'];

export function byRegion(nodes: readonly string[], regionOf: (node: string) => string): Replicas {
  return Object.fromEntries(Map.groupBy(nodes, regionOf));
}

/** Returns the groups that must each meet the request's level. */
export function levelGroups({ level, region = '' }: Request, replicas: Replicas): readonly LevelGroup[] {
  const all = Object.values(replicas).flat();
  const sets =
    level === 'each-quorum' ? Object.values(replicas) : [isLocal(level) ? (replicas[region] ?? all) : all];
  return sets.map((nodes) => ({
    nodes,
    responses: Math.min(nodes.length, responsesOf(level, nodes.length)),
  }));
}

export function isLocal(level: HistoryLevel): boolean {
  return level === 'local-one' || level === 'local-quorum';
}

/** Returns the placements that a request may have used between the two times. */
export function placementsDuring(key: PlacedKey, fromMs: number, untilMs: number): readonly Replicas[] {
  if (key.placements === undefined) return [{ '': key.currentReplicas }];
  return key.placements
    .filter((placement) => placement.fromMs <= untilMs && placement.untilMs >= fromMs)
    .map(({ replicas }) => replicas);
}

/** Returns the fewest responses with which the attempt can have met its level. */
export function responsesNeeded(key: PlacedKey, attempt: Attempt): number {
  const placements = placementsDuring(key, attempt.invokedMs, attempt.returnedMs);
  return Math.min(...placements.map((replicas) => sumOf(levelGroups(attempt, replicas))));
}

/** Returns true if the attempt's level is a majority of each of its groups. A read at such a level repairs before it responds. */
export function isQuorum(key: PlacedKey, attempt: Attempt): boolean {
  if (attempt.level === 'local-one' && key.placements !== undefined) return false;
  return placementsDuring(key, attempt.invokedMs, attempt.returnedMs).every((replicas) =>
    levelGroups(attempt, replicas).every(({ nodes, responses }) => responses >= quorumOf(nodes.length)),
  );
}

/** Returns true if `read` must see what an earlier operation stored, despite the losses. */
export function mustSee(
  key: PlacedKey,
  losses: readonly MemoryLoss[],
  stored: Stored,
  read: Request & { readonly returnedMs: number },
): boolean {
  const { invokedMs } = stored.attempt;
  if (key.placements === undefined) {
    const n = key.currentReplicas.length;
    const left = copiesLeft(losses, n, stored.copies, invokedMs, read.returnedMs);
    const responses = responsesOf(read.level, n);
    if (left + responses > n) return true;
    // A majority doesn't rely on an emptied disk until that store has synced, so one remaining copy is enough.
    const since = losses.filter(({ atMs }) => atMs >= invokedMs && atMs <= read.returnedMs);
    return (
      (key.formerReplicas ?? []).length === 0 &&
      left > 0 &&
      Math.min(stored.copies.acked, responses) >= quorumOf(n) &&
      since.every(({ node, lost }) => lost === 'everything' && node === since[0]?.node)
    );
  }
  return placementsDuring(key, invokedMs, read.returnedMs).every((replicas) => {
    const counted = isRefilled(replicas, losses, stored, read.returnedMs) ? [] : losses;
    const held = groupsLeft(key, replicas, counted, stored, read.returnedMs);
    return withTotal(levelGroups(read, replicas)).some(({ nodes, responses }) =>
      held.some((group) => copiesAmong(nodes, group) + responses > nodes.length),
    );
  });
}

/** Returns how many copies must remain at `untilMs`. Zero means no guarantee. */
export function copiesKept(
  key: PlacedKey,
  losses: readonly MemoryLoss[],
  stored: Stored,
  untilMs: number,
): number {
  const { invokedMs } = stored.attempt;
  if (key.placements === undefined)
    return copiesLeft(losses, key.currentReplicas.length, stored.copies, invokedMs, untilMs);
  const kept = placementsDuring(key, invokedMs, untilMs).map((replicas) =>
    Math.max(...groupsLeft(key, replicas, losses, stored, untilMs).map(({ responses }) => responses)),
  );
  return Math.min(...kept);
}

/** Returns true if, in every placement, a majority of the set that `setOf` selects must still hold the operation at `untilMs`. */
export function isOnMajority(
  key: PlacedKey,
  losses: readonly MemoryLoss[],
  stored: Stored,
  untilMs: number,
  setOf: (replicas: Replicas) => readonly string[] | undefined,
): boolean {
  return placementsDuring(key, stored.attempt.invokedMs, untilMs).every((replicas) => {
    const nodes = setOf(replicas) ?? [];
    return groupsLeft(key, replicas, losses, stored, untilMs).some(
      (group) => copiesAmong(nodes, group) >= quorumOf(nodes.length),
    );
  });
}

/** Returns the groups that hold an operation, each with the number of copies that must remain in it. */
function groupsLeft(
  { formerReplicas = [], placements = [] }: PlacedKey,
  replicas: Replicas,
  losses: readonly MemoryLoss[],
  { attempt, copies }: Stored,
  untilMs: number,
): readonly LevelGroup[] {
  const left = (nodes: readonly string[], held: Copies): LevelGroup => {
    const own = losses.filter(({ node }) => nodes.includes(node));
    return { nodes, responses: copiesLeft(own, nodes.length, held, attempt.invokedMs, untilMs) };
  };
  const isSynced = attempt.kind === 'read' ? copies.synced > 0 : attempt.durability === 'sync-quorum';
  const groups = withTotal(levelGroups(attempt, replicas)).map(({ nodes, responses }) => {
    // A hint may have replaced any copy. A write's own count also limits it, because a replayed touch reports only one replica.
    const acked = attempt.kind === 'read' ? responses : Math.min(copies.acked, responses - hintsOf(attempt));
    return left(nodes, { acked: Math.max(0, acked), synced: isSynced ? Math.max(0, acked) : 0 });
  });
  // After a change, the reported counts may include the replicas of another placement.
  const isStable = formerReplicas.length === 0 && placements.length <= 1;
  return isStable ? [...groups, left(Object.values(replicas).flat(), copies)] : groups;
}

/**
 * Returns true if the only losses are emptied disks that get the write back before they serve reads. An empty store first compares
 * with a majority of some region, and every such majority has a write that was acknowledged at EACH_QUORUM before the loss.
 */
function isRefilled(
  replicas: Replicas,
  losses: readonly MemoryLoss[],
  { attempt }: Stored,
  untilMs: number,
): boolean {
  if (attempt.kind !== 'write' || attempt.level !== 'each-quorum' || hintsOf(attempt) > 0) return false;
  const since = losses.filter(({ atMs }) => atMs >= attempt.invokedMs && atMs <= untilMs);
  return (
    since.every(({ lost, atMs }) => lost === 'everything' && atMs > attempt.returnedMs) &&
    Object.values(replicas).some((nodes) => !since.some(({ node }) => nodes.includes(node)))
  );
}

function hintsOf(attempt: Attempt): number {
  return attempt.kind === 'write' && attempt.outcome.kind === 'done' ? attempt.outcome.hinted : 0;
}

/** Returns how many of the group's copies must be on `nodes`. */
function copiesAmong(nodes: readonly string[], group: LevelGroup): number {
  return group.responses - group.nodes.filter((node) => !nodes.includes(node)).length;
}

/** Adds the union of several groups, because majorities of all regions are also a majority of all replicas. */
function withTotal(groups: readonly LevelGroup[]): readonly LevelGroup[] {
  if (groups.length === 1) return groups;
  return [...groups, { nodes: groups.flatMap(({ nodes }) => nodes), responses: sumOf(groups) }];
}

function sumOf(groups: readonly LevelGroup[]): number {
  return groups.reduce((sum, { responses }) => sum + responses, 0);
}
