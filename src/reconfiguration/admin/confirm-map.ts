/** Makes sure that this node has the latest cluster map, for callers that must not miss a bucket or a permission. */

import type { NodeContext } from '../../context/node-context.ts';
import { type ClusterMap, memberIdsOf } from '../../core/cluster-map/cluster-map.ts';
import type { NodeId } from '../../core/identity.ts';
import { sleep } from '../../env/async.ts';
import type { MapFetcher } from '../cluster-map/map-fetcher.ts';
import { type MapReport, type MapStanding, standingOf } from '../core/latest-map.ts';
import { type Rejection, rejected } from '../core/rejection.ts';
import { type AskMember, memberTimeoutMs } from '../member-calls.ts';
import type { DecidedMap } from './administration.ts';

export type ConfirmMap = (isLocal: boolean) => Promise<DecidedMap | Rejection>;

interface ConfirmDependencies extends Pick<NodeContext, 'env' | 'layout'> {
  readonly ask: AskMember;
  readonly fetcher: Pick<MapFetcher, 'learnFrom'>;
}

/** A vote in progress or a member that is reconnecting delays the confirmation only briefly. */
const attemptsMax = 5;
const pauseMs = 200;

/** Resolves with a map that includes every change that was acknowledged before the call. See `standingOf` for `isLocal`. */
export async function confirmMap(
  deps: ConfirmDependencies,
  isLocal: boolean,
): Promise<DecidedMap | Rejection> {
  const { env, layout, fetcher } = deps;
  const deadlineMs = env.clock.monotonicMs() + memberTimeoutMs;
  for (let attempt = 1; ; attempt++) {
    const { map } = layout;
    const standing = await askMembers(deps, map, isLocal ? layout.region : undefined);
    if (standing.kind === 'latest') return { kind: 'decided', map };
    const isLast = attempt === attemptsMax || env.clock.monotonicMs() >= deadlineMs;
    if (isLast) {
      const reason = standing.kind === 'outdated' ? `${standing.newerAt} has newer ones` : standing.reason;
      return rejected(
        'unreachable',
        `${layout.self.id} can't confirm the list of buckets and the permissions, because ${reason}`,
      );
    }
    if (standing.kind === 'outdated') await fetcher.learnFrom(standing.newerAt);
    else await sleep(env.timers, pauseMs);
  }
}

/** Resolves as soon as the reports are conclusive, so that a frozen member causes no delay. */
function askMembers(
  { ask, layout: { founders } }: ConfirmDependencies,
  map: ClusterMap,
  region: string | undefined,
): Promise<MapStanding> {
  const reports = new Map<NodeId, MapReport>();
  return new Promise((resolve, reject) => {
    const asking = memberIdsOf(map).map(async (id) => {
      const outcome = await ask(id, 'readChange', {});
      if (outcome.kind !== 'reply') return;
      const standing = standingOf(map, reports.set(id, outcome.value), undefined, founders);
      if (standing.kind !== 'unconfirmed') resolve(standing);
    });
    Promise.all(asking).then(() => resolve(standingOf(map, reports, region, founders)), reject);
  });
}
