/** Restores a backup: creates missing buckets and imports their records. See restore-access.ts for roles, identities and quotas. */

import { join } from 'node:path';
import type { ClusterClient } from '../cli/client/client.ts';
import { CallFailure } from '../cli/client/failure.ts';
import { UsageError } from '../cli/output/terminal.ts';
import { ClusterServiceDefinition } from '../gen/kindred/v1/cluster.ts';
import type { BackupBucket, BackupManifest } from './backup-folder.ts';
import { ImportRun, type ImportTotals } from './import-run.ts';
import { fileLines } from './line-reader.ts';
import { type ClusterConfiguration, type PlannedBucket, planBucket } from './planned-bucket.ts';
import { IncompleteExport, type RecordLine, recordsOf } from './record-lines.ts';

/** Plans the restore of the named buckets without changing anything. `into` renames a single bucket. Throws CallFailure and UsageError. */
export async function planBuckets(
  client: ClusterClient,
  { configuration }: BackupManifest,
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

/**
 * Ensures that new revisions and fencing tokens are higher than those that the source cluster issued. Resolves with false if the
 * node's release doesn't support this. Throws CallFailure.
 */
export async function advanceRevisions(
  client: ClusterClient,
  { recentRevision: minRevision = 0 }: BackupManifest,
  bucket: string,
): Promise<boolean> {
  try {
    await client.mutate(ClusterServiceDefinition, 'advanceRevisions', { bucket, minRevision });
    return true;
  } catch (error) {
    if (error instanceof CallFailure && error.code === 'UNIMPLEMENTED') return false;
    throw error;
  }
}

/** Prepares the import of a bucket's files, without starting it. */
export function bucketImport(
  client: ClusterClient,
  directory: string,
  { files }: BackupBucket,
  options: {
    readonly into: string;
    readonly signal: AbortSignal;
    readonly onProgress: (totals: ImportTotals) => void;
    readonly onRecord: (line: RecordLine) => void;
  },
): ImportRun {
  async function* records(): AsyncGenerator<RecordLine, void, undefined> {
    for (const { name } of files) {
      const path = join(directory, name);
      try {
        for await (const line of recordsOf([{ name: `${name}, `, lines: fileLines(path) }])) {
          options.onRecord(line);
          yield line;
        }
      } catch (error) {
        if (!(error instanceof IncompleteExport)) throw error;
        throw new UsageError(`${path} has changed since it was checked: ${error.message}`, { cause: error });
      }
    }
  }
  return new ImportRun(client, records(), { ...options, bucket: options.into });
}
