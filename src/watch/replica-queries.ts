/** How watches and subscriptions call a replica. */

import type { NodeId } from '../core/identity.ts';
import { sleep } from '../env/async.ts';
import type { FollowChanges, FollowChanges_Step, FollowedChanges } from '../gen/kindred/peer/v1/peer.ts';
import type { LogPlace } from './core/resume-point.ts';
import type { WatchedKeys } from './core/watched-keys.ts';
import type { ReplicaResponse, WatchDependencies } from './watcher.ts';

/** The reason that a `WatchRound` ended, if a replica caused it. */
export interface RoundEnd {
  /** A node that rejected a request as invalid. */
  readonly unable?: NodeId;
  /** A node whose store started empty. */
  readonly syncing?: NodeId;
  /** A node on which a watched record is or was corrupt. */
  readonly corrupt?: NodeId;
  /** True if the replica may have an older state than the client. */
  readonly isBehind?: boolean;
  /** A position that the log no longer covers. */
  readonly lost?: LogPlace;
}

export type QueryOutcome =
  | { readonly kind: 'answered'; readonly value: FollowedChanges }
  | { readonly kind: 'ended'; readonly why: RoundEnd };

/** A replica responds at least this often, so that failures are detected and clients learn of anti-entropy progress. */
export const waitMs = 5_000;
/** A replica that is unreachable for this long is replaced. */
const unreachableMsMax = 1_000;
const retryMs = 50;
const nothing = new Uint8Array(0);

/** Returns a query that doesn't wait. */
export function followQuery(
  step: FollowChanges_Step,
  keys: WatchedKeys,
  replicas: readonly NodeId[],
  { log, position }: Pick<LogPlace, 'log' | 'position'>,
): FollowChanges {
  const { from, to } = keys.kind === 'key' ? { from: keys.recordKey, to: nothing } : keys.range;
  return { step, from, to, homes: [...replicas], log, position, waitMs: 0, partition: 0, after: nothing };
}

/** Repeats `ask` until the replica at `place` responds or has to be replaced. Resolves with `undefined` once `isOver`. */
export async function askUntilAnswered(
  { env, isUp }: Pick<WatchDependencies, 'env' | 'isUp'>,
  place: LogPlace,
  isOver: () => boolean,
  ask: () => Promise<ReplicaResponse | undefined>,
): Promise<QueryOutcome | undefined> {
  const { node } = place;
  let reachedMs = env.clock.monotonicMs();
  while (!isOver()) {
    const response = await ask();
    if (response === undefined) break;
    if (response.kind === 'unable') return { kind: 'ended', why: { unable: node } };
    if (response.kind === 'syncing') return { kind: 'ended', why: { syncing: node } };
    if (response.kind === 'answer') {
      const { value } = response;
      if (!value.lost) return { kind: 'answered', value };
      return { kind: 'ended', why: value.corrupt === true ? { corrupt: node } : { lost: place } };
    }
    const nowMs = env.clock.monotonicMs();
    if (isUp(node)) reachedMs = nowMs;
    else if (nowMs - reachedMs >= unreachableMsMax) return { kind: 'ended', why: {} };
    await sleep(env.timers, retryMs);
  }
  return undefined;
}
