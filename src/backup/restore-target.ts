/** Keeps a restore from reviving the deleted keys of a bucket that is in use, or from leaving older values in it. */

import { ClusterServiceDefinition } from '../gen/kindred/v1/cluster.ts';
import { ExportRequest } from '../gen/kindred/v1/export.ts';
import type { ClusterClient } from '../toolkit/client/client.ts';
import { CallFailure } from '../toolkit/client/failure.ts';
import { clusterTimeMs } from './cluster-time.ts';
import { exportRange } from './export-stream.ts';
import type { PlannedBucket } from './planned-bucket.ts';
import { bucketInUseError, type RestoreFlags } from './restore-notes.ts';
import type { SavedBackup } from './saved-backup.ts';

/** Half of the default grace period of tombstones. The other half is left for the restore itself. */
const recentMsMax = 12 * 3_600_000;

/** Changes nothing, and returns early if `stop` is aborted. Throws UsageError and CallFailure. */
export async function rejectUnsafeMerge(
  client: ClusterClient,
  { manifest, words }: SavedBackup,
  planned: readonly PlannedBucket[],
  flags: RestoreFlags,
  stop: AbortSignal,
): Promise<void> {
  const existing = planned.filter(({ exists }) => exists);
  if (flags.merge === true || existing.length === 0) return;
  const isOld = await mayBeOld(client, manifest.begun);
  const { clusterUid } = await client.query(ClusterServiceDefinition, 'exportConfiguration', {});
  // The backup's own bucket may be empty because all its keys were deleted.
  const isSource =
    clusterUid !== undefined &&
    clusterUid === manifest.clusterUid &&
    (flags.into ?? flags.bucket) === flags.bucket;
  for (const one of existing)
    if ((isOld || one.isLinearizable) && (isSource || (await hasRecords(client, one.name, stop))))
      throw bucketInUseError(one, manifest.begun, words, flags);
}

async function mayBeOld(client: ClusterClient, begun: string): Promise<boolean> {
  try {
    return (await clusterTimeMs(client)) - Date.parse(begun) > recentMsMax;
  } catch (error) {
    if (error instanceof CallFailure) return true;
    throw error;
  }
}

/** Unlike a scan, an export also finds tombstones and expired values. */
async function hasRecords(client: ClusterClient, bucket: string, stop: AbortSignal): Promise<boolean> {
  try {
    for await (const { records } of exportRange(client, ExportRequest.create({ range: { bucket } }), stop))
      if (records.length > 0) return true;
    return false;
  } catch (cause) {
    if (!(cause instanceof CallFailure)) throw cause;
    const message = `cannot check that bucket ${bucket} is empty: ${cause.message}. Nothing was restored. To restore even if that brings back deleted keys, add --merge`;
    throw new CallFailure({ ...cause, message }, { cause });
  }
}
