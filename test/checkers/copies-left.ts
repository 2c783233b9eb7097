/**
 * Computes how many copies of an acknowledged write must remain after disk loss. This is the only place where a `MemoryLoss`
 * weakens a guarantee.
 *
 * Each replica holds at most one copy, so at least `acked - replicas that lost data` remain. Fsynced copies survive power loss, so
 * `synced - replicas that lost fsynced data` is a second lower bound, and the larger one applies.
 *
 * Corrupt records count as lost, with one exception. A replica detects corruption and restores the record from enough peers to
 * intersect every quorum (`restoreResponsesOf` in src/coordinator/core). A write acknowledged by a quorum of two or more is
 * therefore restored, if nothing else was lost.
 */

import type { HistoryLevel, KeyHistory, MemoryLoss, RunHistory } from './history.ts';

/** The number of distinct replicas that held a write when it was acknowledged, and how many had fsynced it. */
export interface Copies {
  readonly acked: number;
  readonly synced: number;
}

export function quorumOf(n: number): number {
  return Math.floor(n / 2) + 1;
}

/** Returns how many of n replicas the level requires. ANY counts as one, and hints are handled separately. */
export function responsesOf(level: HistoryLevel, n: number): number {
  switch (level) {
    case 'any':
    case 'one':
    case 'local-one':
      return 1;
    case 'two':
      return 2;
    case 'three':
      return 3;
    case 'quorum':
    case 'local-quorum':
    case 'each-quorum':
      return quorumOf(n);
    case 'all':
      return n;
  }
}

/** Returns the level that holds for any replication factor. For example, TWO is a quorum of three but not of five. */
export function levelOfAnyNumber(level: HistoryLevel): HistoryLevel {
  return level === 'two' || level === 'three' ? 'one' : level;
}

/**
 * Returns how many replicas hold an acknowledged write. After a membership change, the response may have counted nodes from two
 * replica sets, so only the level gives a bound for each set. A hint may have replaced any of those copies. With regions,
 * `regional-quorums.ts` applies that bound to each placement.
 */
export function copiesOf(
  {
    currentReplicas: replicas,
    formerReplicas = [],
    replicasLeast,
    placements,
  }: Pick<KeyHistory, 'currentReplicas' | 'formerReplicas' | 'replicasLeast' | 'placements'>,
  {
    level,
    outcome: { acked, synced, hinted },
  }: { readonly level: HistoryLevel; readonly outcome: Copies & { readonly hinted: number } },
): Copies {
  if (formerReplicas.length === 0 || placements !== undefined) return { acked, synced };
  const counted = replicasLeast === undefined ? level : levelOfAnyNumber(level);
  const certain = Math.max(0, responsesOf(counted, replicas.length) - hinted);
  return { acked: Math.min(acked, certain), synced: Math.min(synced, certain) };
}

/** Returns the data losses on this key's replicas, in time order. */
export function lossesOfReplicas(
  key: Pick<KeyHistory, 'bucket' | 'key' | 'currentReplicas' | 'formerReplicas'>,
  run: Pick<RunHistory, 'memoryLosses'>,
): readonly MemoryLoss[] {
  if (run.memoryLosses.length === 0) return run.memoryLosses;
  const name = `${key.bucket}/${key.key}`;
  return run.memoryLosses
    .filter(({ node, keys }) => isReplica(key, node) && (keys?.has(name) ?? true))
    .sort((a, b) => a.atMs - b.atMs);
}

function isReplica(
  { currentReplicas: replicas, formerReplicas }: Pick<KeyHistory, 'currentReplicas' | 'formerReplicas'>,
  node: string,
): boolean {
  return replicas.includes(node) || formerReplicas?.includes(node) === true;
}

/** Returns how many of the `copies` acknowledged after `fromMs` must remain at `untilMs`. Zero means no guarantee. */
export function copiesLeft(
  losses: readonly MemoryLoss[],
  replicas: number,
  copies: Copies,
  fromMs: number,
  untilMs: number,
): number {
  if (losses.length === 0) return Math.max(copies.acked, copies.synced);
  const lost = new Set<string>();
  const lostSynced = new Set<string>();
  let onlyRot = true;
  for (const { node, atMs, lost: what } of losses) {
    if (atMs < fromMs || atMs > untilMs) continue;
    lost.add(node);
    if (what !== 'unsynced') lostSynced.add(node);
    if (what !== 'records') onlyRot = false;
  }
  if (onlyRot && replicas >= 2 && copies.acked >= quorumOf(replicas)) return copies.acked;
  return Math.max(0, copies.acked - lost.size, copies.synced - lostSynced.size);
}
