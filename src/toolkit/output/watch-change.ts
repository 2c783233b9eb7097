import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import {
  ChangeStep,
  ClusterChange,
  ClusterChange_State,
  ClusterServiceDefinition,
  type ClusterStatus,
  MemberState,
} from '../../gen/kindred/v1/cluster.ts';
import type { ClusterClient } from '../client/client.ts';
import { CallFailure } from '../client/failure.ts';

export interface WatchOptions {
  /** The interval between progress polls. */
  readonly lookMs: number;
  /** The watch fails if no node responds for this long. Nodes may restart during a change. */
  readonly silenceMsMax: number;
}

/** Returns the status from the first node that responds. Throws CallFailure. */
export async function askClusterStatus(client: ClusterClient): Promise<ClusterStatus> {
  const { status } = await client.query(ClusterServiceDefinition, 'getClusterStatus', {});
  if (status === undefined) throw new Error('assertion failed: the response has no status');
  return status;
}

/**
 * Calls `show` with each status until a node at map version `mapVersion` or later reports no change in progress. Returns the final
 * status. Throws CallFailure.
 */
export async function watchChange(
  client: ClusterClient,
  mapVersion: number,
  { lookMs: pollMs, silenceMsMax }: WatchOptions,
  show: (status: ClusterStatus) => void,
): Promise<ClusterStatus> {
  let respondedMs = performance.now();
  let abortable: ClusterStatus | undefined;
  let cleanup: ClusterStatus | undefined;
  for (;;) {
    try {
      const status = await askClusterStatus(client);
      respondedMs = performance.now();
      // The responding node may not have the latest map yet.
      if (status.mapNumber >= mapVersion && !isUnderWay(status))
        return withOutcome(status, abortable, cleanup);
      // A caller that has started a change wants the outcome of that plan, even if another plan replaces it.
      const isWatched = mapVersion === 0 || (abortable === undefined && status.mapNumber >= mapVersion);
      if (isWatched && status.change?.step === ChangeStep.CHANGE_STEP_COPY) abortable = status;
      if (status.change?.step === ChangeStep.CHANGE_STEP_TIDY) cleanup = status;
      show(status);
    } catch (error) {
      if (!(error instanceof CallFailure) || performance.now() - respondedMs > silenceMsMax) throw error;
    }
    await sleep(pollMs);
  }
}

/**
 * A node reports a change as done if another plan has replaced it, or if the node has restarted during its abort. The members and
 * buckets show the real outcome. `during` is a status from the copy phase.
 */
function withOutcome(
  ended: ClusterStatus,
  during: ClusterStatus | undefined,
  cleanup: ClusterStatus | undefined,
): ClusterStatus {
  if (during === undefined) return ended;
  const isMember = (node: string): boolean =>
    ended.members.some(({ id, state }) => id === node && state === MemberState.MEMBER_STATE_MEMBER);
  const isUndone = during.members.some(
    ({ id, state }) =>
      state === (isMember(id) ? MemberState.MEMBER_STATE_LEAVING : MemberState.MEMBER_STATE_JOINING),
  );
  const planned = during.change?.buckets ?? [];
  // The copy phase still shows the old weights and zones, and every plan changes something.
  const isUnchanged = planned.length === 0 && isDeepStrictEqual(placesOf(during), placesOf(ended));
  const kept = cleanup !== undefined && cleanup.mapNumber > during.mapNumber ? cleanup.change?.buckets : [];
  const hasOtherCopies = planned.some((bucket) =>
    kept?.some((each) => each.name === bucket.name && !isDeepStrictEqual(each, bucket)),
  );
  if (!isUndone && !isUnchanged && !hasOtherCopies) return ended;
  const change = ClusterChange.create({ ...ended.change, state: ClusterChange_State.STATE_ABORTED });
  return { ...ended, change };
}

function placesOf({ members }: ClusterStatus): readonly unknown[] {
  return members
    .filter(({ state }) => state !== MemberState.MEMBER_STATE_WAITING)
    .map(({ id, state, weight, zone }) => [id, state, weight, zone]);
}

export function isUnderWay({ change }: ClusterStatus): boolean {
  if (change === undefined) return false;
  return (
    change.state === ClusterChange_State.STATE_RUNNING || change.step !== ChangeStep.CHANGE_STEP_UNSPECIFIED
  );
}
