/**
 * One watch of a client. It follows one home of each partition and passes on what they report. When a home is lost, or no longer
 * owns the partition, the watch continues in the logs of others. If that is not possible, the client is told of a gap, and the
 * watch begins again. `watch-round.ts` follows the homes.
 */

import { OperationError } from '../core/coordinator/failure.ts';
import type { NodeId } from '../core/identity.ts';
import { isLater, type LogPlace, type ResumePoint } from '../core/watch/resume-point.ts';
import { sleep } from '../env/async.ts';
import { FollowedPlans } from './followed-plan.ts';
import { WatchRound } from './watch-round.ts';
import type { WatchDependencies, Watcher, WatchRequest } from './watcher.ts';

/** The pause between two attempts to continue. */
const pauseMs = 100;

/**
 * Resolves when the client is gone. Rejects with OperationError if the bucket has been deleted, or if no home of some partition
 * is up.
 */
export async function runWatch(
  dependencies: WatchDependencies,
  request: WatchRequest,
  watcher: Watcher,
): Promise<void> {
  const { env, onGap } = dependencies;
  const plans = new FollowedPlans(dependencies, request.keys);
  const { signal } = watcher;
  const gone = new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve()));
  const unable = new Set<NodeId>();
  /** For each node, the place up to which its log is known to be lost. */
  const lost = new Map<NodeId, LogPlace>();
  const canFollow = (node: NodeId): boolean => dependencies.isUp(node) && !unable.has(node);
  const canGoOn = (place: LogPlace): boolean => {
    const known = lost.get(place.node);
    return canFollow(place.node) && (known === undefined || isLater(place, known));
  };
  let point: ResumePoint | undefined = request.resume;
  let isGap = false;
  while (!signal.aborted) {
    if (!plans.hasBucket) throw new OperationError({ kind: 'bucket-unknown', bucket: plans.bucket });
    // A client that wanted everything that exists, and has not got all of it, has to start again.
    const isWhole = point?.isSynced === true || !request.isCurrentWanted;
    const moved = point && isWhole ? plans.goOn(point, canGoOn) : undefined;
    if (point !== undefined && moved === undefined) {
      isGap = true;
      onGap();
    }
    point = moved?.point;
    const plan = moved?.plan ?? plans.choose(canFollow);
    if (plan === undefined) throw new OperationError({ kind: 'not-enough-replicas', required: 1, alive: 0 });
    const round = new WatchRound({ ...dependencies, plans }, request, watcher, { plan, point, isGap });
    try {
      const ended = await Promise.race([round.run(), gone]);
      if (ended?.unable !== undefined) unable.add(ended.unable);
      if (ended?.lost !== undefined) lost.set(ended.lost.node, ended.lost);
    } finally {
      round.end({});
    }
    // The next round begins after this message, and its first message tells the client so.
    await Promise.race([round.told, gone]);
    if (round.hasBegun) {
      isGap = false;
      point = round.point;
    }
    await sleep(env.timers, pauseMs, signal);
  }
}
