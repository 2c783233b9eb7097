/** Restores a backup: creates missing buckets and imports their records. See restore-access.ts for roles, identities and quotas. */

import { ClusterServiceDefinition } from '../gen/kindred/v1/cluster.ts';
import { ExportedRecord } from '../gen/kindred/v1/export.ts';
import type { MergedValue } from '../gen/kindred/v1/types.ts';
import type { ClusterClient } from '../toolkit/client/client.ts';
import type { BackupHeader } from './backup-folder.ts';
import { ImportRun, type ImportTotals } from './import-run.ts';
import { type ClusterConfiguration, type PlannedBucket, planBucket } from './planned-bucket.ts';
import type { SavedBackup, SavedRecord } from './saved-backup.ts';

/** Plans the restore of the named buckets without changing anything. `into` renames a single bucket. Throws CallFailure and UsageError. */
export async function planBuckets(
  client: ClusterClient,
  { configuration }: BackupHeader,
  names: readonly string[],
  { into, replication }: { readonly into?: string; readonly replication?: number },
): Promise<readonly PlannedBucket[]> {
  const { configuration: text } = await client.query(ClusterServiceDefinition, 'exportConfiguration', {});
  const present = JSON.parse(text) as ClusterConfiguration;
  return names.map((name) => {
    const saved = configuration.buckets.find((one) => one.name === name) ?? { name };
    return planBucket(saved, into ?? name, present, replication);
  });
}

/** Throws CallFailure. */
export async function createBucket(client: ClusterClient, { name, settings }: PlannedBucket): Promise<void> {
  const written = Object.entries(settings).map(([field, value]) => [field, JSON.stringify(value)]);
  const request = { name, settings: Object.fromEntries(written) };
  await client.mutate(ClusterServiceDefinition, 'createBucket', request);
}

/** Prepares the import of a bucket, without starting it. */
export function bucketImport(
  client: ClusterClient,
  backup: SavedBackup,
  bucket: string,
  options: {
    readonly into: string;
    readonly signal: AbortSignal;
    readonly onProgress: (totals: ImportTotals) => void;
    readonly onRecords: (records: readonly SavedRecord[]) => void;
    /** See `SavedBackup.records`. */
    readonly onLoss?: ((text: string) => void) | undefined;
  },
): ImportRun {
  async function* batches(): AsyncGenerator<readonly SavedRecord[], void, undefined> {
    for await (const records of backup.records(bucket, options.into, options.onLoss)) {
      options.onRecords(records);
      yield records;
    }
  }
  return new ImportRun(client, batches(), { ...options, bucket: undefined });
}

/** A backup doesn't show whether a counter is exact. */
export function hasCounter({ bytes }: SavedRecord): boolean {
  const counts = ({ count, countUp, fields }: MergedValue): boolean =>
    count !== undefined || countUp !== undefined || Object.values(fields).some(counts);
  return ExportedRecord.decode(bytes).versions.some(
    ({ version }) => version?.body?.$case === 'merged' && counts(version.body.value),
  );
}
