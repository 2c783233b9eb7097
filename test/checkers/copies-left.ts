/**
 * How many copies of something acknowledged are still there for certain, after disks were lost. Everything that a promise
 * loses by a `MemoryLoss` is decided here and nowhere else.
 *
 * Each home that lost memory can have had at most one copy, so at least `acked - homes that lost` are left. A copy that was
 * fsynced survives a loss of power, so `synced - homes that lost what was fsynced` is another lower bound, and the better of
 * the two counts. Records that rotted count as lost, but for one case: rot is noticed, and a replica takes nothing
 * less for a damaged record than the merge of so many others that every quorum is among them (`restoreResponsesOf` in
 * src/core/coordinator). So what a quorum of two or more acknowledged comes back, if nothing else was lost.
 */

import type { HistoryLevel, KeyHistory, MemoryLoss, RunHistory } from './history.ts';

/** On how many distinct homes something was when it was acknowledged, and how many of these had fsynced. */
export interface Copies {
  readonly acked: number;
  readonly synced: number;
}

/** The majority of n replicas. */
export function quorumOf(n: number): number {
  return Math.floor(n / 2) + 1;
}

/** Replicas that the level needs of n. ANY counts as one: what a hint promises is another matter. */
export function responsesOf(level: HistoryLevel, n: number): number {
  switch (level) {
    case 'any':
    case 'one':
      return 1;
    case 'two':
      return 2;
    case 'three':
      return 3;
    case 'quorum':
      return quorumOf(n);
    case 'all':
      return n;
  }
}

/** The level as it holds for any number of homes: TWO of three meet a quorum, and TWO of five do not. */
export function levelOfAnyNumber(level: HistoryLevel): HistoryLevel {
  return level === 'two' || level === 'three' ? 'one' : level;
}

/**
 * On how many homes an acknowledged write is. Where the owners of the key have changed, an answer may have counted nodes of two sets: then
 * only the level says how many of each. A hint may have stood in for any of them.
 */
export function copiesOf(
  {
    homes: replicas,
    formerReplicas = [],
    replicasLeast,
  }: Pick<KeyHistory, 'homes' | 'formerReplicas' | 'replicasLeast'>,
  {
    level,
    outcome: { acked, synced, hinted },
  }: { readonly level: HistoryLevel; readonly outcome: Copies & { readonly hinted: number } },
): Copies {
  if (formerReplicas.length === 0) return { acked, synced };
  const counted = replicasLeast === undefined ? level : levelOfAnyNumber(level);
  const certain = Math.max(0, responsesOf(counted, replicas.length) - hinted);
  return { acked: Math.min(acked, certain), synced: Math.min(synced, certain) };
}

/** The losses of this key on its homes, in order of time. */
export function lossesOfReplicas(
  key: Pick<KeyHistory, 'bucket' | 'key' | 'homes' | 'formerReplicas'>,
  run: Pick<RunHistory, 'memoryLosses'>,
): readonly MemoryLoss[] {
  if (run.memoryLosses.length === 0) return run.memoryLosses;
  const name = `${key.bucket}/${key.key}`;
  return run.memoryLosses
    .filter(({ node, keys }) => isReplica(key, node) && (keys?.has(name) ?? true))
    .sort((a, b) => a.atMs - b.atMs);
}

function isReplica(
  { homes: replicas, formerReplicas }: Pick<KeyHistory, 'homes' | 'formerReplicas'>,
  node: string,
): boolean {
  return replicas.includes(node) || formerReplicas?.includes(node) === true;
}

/** Homes that hold for certain, at `untilMs`, what `copies` of them acknowledged after `fromMs`. 0: nothing is promised. */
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
