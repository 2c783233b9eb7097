/** Waits for the end of a change of the members. */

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
  /** How often nodes are asked how far they are. */
  readonly lookMs: number;
  /** The watch fails when no node has answered for so long. Nodes may restart during a change. */
  readonly silenceMsMax: number;
}

/** The members and the change, as the first node that answers sees them. Throws CallFailure. */
export async function askClusterStatus(client: ClusterClient): Promise<ClusterStatus> {
  const { status } = await client.query(ClusterServiceDefinition, 'getClusterStatus', {});
  if (status === undefined) throw new Error('assertion failed: a status was answered');
  return status;
}

/**
 * Calls `show` with each status until no change is under way on a node that has the map `mapNumber` or a later one. Returns the last
 * status. Throws CallFailure.
 */
export async function watchChange(
  client: ClusterClient,
  mapNumber: number,
  { lookMs, silenceMsMax }: WatchOptions,
  show: (status: ClusterStatus) => void,
): Promise<ClusterStatus> {
  let respondedMs = performance.now();
  for (;;) {
    try {
      const status = await askClusterStatus(client);
      respondedMs = performance.now();
      // The node that answers may not have the newest map yet.
      if (status.mapNumber >= mapNumber && !isUnderWay(status)) return status;
      show(status);
    } catch (error) {
      if (!(error instanceof CallFailure) || performance.now() - respondedMs > silenceMsMax) throw error;
    }
    await sleep(lookMs);
  }
}

/** Whether a change is under way, as the node that answered sees it. */
export function isUnderWay({ change }: ClusterStatus): boolean {
  if (change === undefined) return false;
  return (
    change.state === ClusterChange_State.STATE_RUNNING || change.step !== ChangeStep.CHANGE_STEP_UNSPECIFIED
  );
}
