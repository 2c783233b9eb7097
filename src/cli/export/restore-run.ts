/** Restores a backup: creates missing buckets, imports their records, and restores permissions if the cluster has none. */

import { join } from 'node:path';
import {
  type AccessChange,
  AccessServiceDefinition,
  GetAccessResponse,
} from '../../gen/kindred/v1/access.ts';
import { ClusterServiceDefinition } from '../../gen/kindred/v1/cluster.ts';
import type { ClusterClient } from '../client/client.ts';
import { CallFailure } from '../client/failure.ts';
import { UsageError } from '../output/terminal.ts';
import { type BackupBucket, type BackupManifest, fileProblem } from './backup-folder.ts';
import { ImportRun, type ImportTotals } from './import-run.ts';
import { fileLines } from './line-reader.ts';
import { type ClusterConfiguration, type PlannedBucket, planBucket } from './planned-bucket.ts';
import { IncompleteExport, type RecordLine, recordsOf } from './record-lines.ts';

/** Verifies a backup's files. Returns one message for each invalid file. */
export async function backupProblems(
  directory: string,
  buckets: readonly BackupBucket[],
  onFile: (name: string) => void,
): Promise<readonly string[]> {
  const problems: string[] = [];
  for (const file of buckets.flatMap(({ files }) => files)) {
    onFile(file.name);
    const problem = await fileProblem(directory, file);
    if (problem !== undefined) problems.push(problem);
  }
  return problems;
}

/** Plans the restore of the named buckets without changing anything. `into` renames a single bucket. Throws CallFailure. */
export async function planBuckets(
  client: ClusterClient,
  { configuration }: BackupManifest,
  names: readonly string[],
  into: string | undefined,
): Promise<readonly PlannedBucket[]> {
  const { configuration: text } = await client.query(ClusterServiceDefinition, 'exportConfiguration', {});
  const present = JSON.parse(text) as ClusterConfiguration;
  return names.map((name) => {
    const saved = configuration.buckets.find((one) => one.name === name) ?? { name };
    return planBucket(saved, into ?? name, present);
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
  },
): ImportRun {
  async function* records(): AsyncGenerator<RecordLine, void, undefined> {
    for (const { name } of files) {
      const path = join(directory, name);
      try {
        yield* recordsOf([{ name: `${name}, `, lines: fileLines(path) }]);
      } catch (error) {
        if (!(error instanceof IncompleteExport)) throw error;
        throw new UsageError(`${path} has changed since it was checked: ${error.message}`, { cause: error });
      }
    }
  }
  return new ImportRun(client, records(), { ...options, bucket: options.into });
}

/**
 * Restores the backup's roles, identities and quotas. Returns `kept` if the cluster already has roles or identities, or if the
 * backup has nothing to restore. Returns `refused` if the caller lacks permission. Throws CallFailure.
 */
export async function restoreAccess(
  client: ClusterClient,
  { access }: BackupManifest,
): Promise<'restored' | 'kept' | 'refused'> {
  const { roles, identities, bucketQuotas } = GetAccessResponse.fromJSON(access ?? {});
  const changes: AccessChange['change'][] = [
    ...roles.filter(({ name }) => name !== 'admin').map((value) => ({ $case: 'role', value }) as const),
    ...identities.map((value) => ({ $case: 'identity', value }) as const),
    ...bucketQuotas.map((value) => ({ $case: 'bucketQuota', value }) as const),
  ];
  if (changes.length === 0) return 'kept';
  try {
    const present = await client.query(AccessServiceDefinition, 'getAccess', {});
    if (present.identities.length > 0 || present.roles.some(({ name }) => name !== 'admin')) return 'kept';
    await client.write((node) =>
      node.call(AccessServiceDefinition, 'changeAccess', { changes: changes.map((change) => ({ change })) }),
    );
    return 'restored';
  } catch (error) {
    if (error instanceof CallFailure && error.code === 'PERMISSION_DENIED') return 'refused';
    throw error;
  }
}
