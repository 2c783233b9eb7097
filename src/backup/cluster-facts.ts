/** Reads what a backup records about a cluster, without taking one node's word for it. */

import type { Clock } from '../env/env.ts';
import { AccessServiceDefinition, GetAccessResponse } from '../gen/kindred/v1/access.ts';
import { ClusterServiceDefinition } from '../gen/kindred/v1/cluster.ts';
import type { ExportRequest } from '../gen/kindred/v1/export.ts';
import type { Node } from '../toolkit/client/client.ts';
import { asFailure, CallFailure } from '../toolkit/client/failure.ts';
import { type Endpoints, fromAnyNode, unconfirmed } from './any-node.ts';
import type { BackupHeader } from './backup-folder.ts';
import { clusterTimeMs } from './cluster-time.ts';

/** The flags that limit which replicas a backup needs. See `ExportRequest`. */
export interface BackupReach {
  readonly local?: boolean | undefined;
  readonly allowIncomplete?: boolean | undefined;
}

/** What a manifest records about the cluster. */
export type ClusterFacts = Omit<BackupHeader, 'begun' | 'finished'>;

export interface BackupClock {
  /** Returns the time in ISO 8601. */
  now(): string;
}

const noBytes = new Uint8Array(0);

/** Throws CallFailure, also if no endpoint can confirm that it has the latest cluster map. */
export async function clusterFacts(client: Endpoints, reach: BackupReach): Promise<ClusterFacts> {
  const read = (confirm: boolean): Promise<ClusterFacts> =>
    fromAnyNode(client, (node) => factsAt(node, confirm, reach.local === true));
  if (reach.allowIncomplete !== true) return await read(true).catch(rethrowWithAdvice);
  const facts = await read(true).catch((error) =>
    isUnconfirmed(error) ? read(false) : Promise.reject(error),
  );
  return { ...facts, incomplete: 'it was made with --allow-incomplete, from the nodes that were up' };
}

/** Like `clusterTimeMs`, but a backup that is meant to work without most nodes gets `undefined` if the time can't be confirmed. */
export function backupTimeMs(
  client: Endpoints,
  { local, allowIncomplete }: BackupReach,
): Promise<number | undefined> {
  return clusterTimeMs(client).catch((error) =>
    (local === true || allowIncomplete === true) && isUnconfirmed(error)
      ? undefined
      : rethrowWithAdvice(error),
  );
}

/** Returns a clock that keeps the result of `backupTimeMs`, or this machine's time if there is none. */
export async function backupClock(
  client: Endpoints,
  reach: BackupReach,
  own: Pick<Clock, 'wallMicros' | 'monotonicMs'>,
): Promise<BackupClock> {
  const clusterMs = await backupTimeMs(client, reach);
  const originMs = (clusterMs ?? own.wallMicros() / 1000) - own.monotonicMs();
  return { now: () => new Date(originMs + own.monotonicMs()).toISOString() };
}

export function backupRequest(bucket: string, { local, allowIncomplete }: BackupReach): ExportRequest {
  return {
    range: { bucket, prefix: noBytes, start: noBytes, end: noBytes },
    local,
    allowIncomplete,
    omitExpired: true,
    includeRecentDeadKeys: true,
    wholeTransactions: true,
    reportTransactions: true,
    resumeToken: noBytes,
  };
}

async function factsAt(node: Node, confirm: boolean, local: boolean): Promise<ClusterFacts> {
  const exported = await node.call(ClusterServiceDefinition, 'exportConfiguration', { confirm, local });
  const configuration = JSON.parse(exported.configuration) as BackupHeader['configuration'] & {
    cluster: { id: string };
  };
  const { mapNumber = 0, recentRevision = 0, clusterUid } = exported;
  const access = await accessAt(node, confirm ? mapNumber : 0);
  return { cluster: configuration.cluster.id, clusterUid, configuration, mapNumber, recentRevision, access };
}

/** Returns null if the caller lacks permission. */
async function accessAt(node: Node, mapVersion: number): Promise<unknown> {
  const access = await node.call(AccessServiceDefinition, 'getAccess', {}).catch((error: unknown) => {
    if ((error as { code?: string }).code !== 'PERMISSION_DENIED') throw error;
  });
  if (access === undefined) return null;
  // A load balancer may send each call to another node.
  if ((access.mapNumber ?? 0) < mapVersion)
    throw unconfirmed(
      node,
      "the permissions can't be confirmed, because the node has an outdated cluster map",
    );
  // The cluster stores only hashes of tokens and never reveals them.
  return GetAccessResponse.toJSON({ ...access, tokens: [], mapNumber: undefined });
}

/** Returns true if a node responded, but lacks the agreement of its peers. */
function isUnconfirmed(error: unknown): boolean {
  const { code, isEndpointSpecific, failedStep } = asFailure(error);
  return code === 'UNAVAILABLE' && !isEndpointSpecific && failedStep !== 'cluster-choice';
}

function rethrowWithAdvice(error: unknown): never {
  if (!isUnconfirmed(error)) throw error;
  const failure = asFailure(error);
  const message = `${failure.message}. Check "kindred status". If the other nodes are lost, "kindred backup --allow-incomplete" saves what is left`;
  throw new CallFailure({ ...failure, message }, { cause: error });
}
