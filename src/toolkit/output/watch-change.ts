import { setTimeout as sleep } from 'node:timers/promises';
import {
  ChangeStep,
  ClusterChange_State,
  ClusterServiceDefinition,
  type ClusterStatus,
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
  for (;;) {
    try {
      const status = await askClusterStatus(client);
      respondedMs = performance.now();
      // The responding node may not have the latest map yet.
      if (status.mapNumber >= mapVersion && !isUnderWay(status)) return status;
      show(status);
    } catch (error) {
      if (!(error instanceof CallFailure) || performance.now() - respondedMs > silenceMsMax) throw error;
    }
    await sleep(pollMs);
  }
}

export function isUnderWay({ change }: ClusterStatus): boolean {
  if (change === undefined) return false;
  return (
    change.state === ClusterChange_State.STATE_RUNNING || change.step !== ChangeStep.CHANGE_STEP_UNSPECIFIED
  );
}
