/** Restores a backup: creates missing buckets, imports their records, and restores permissions if the cluster has none. */

import { join } from 'node:path';
import {
  type AccessChange,
  AccessServiceDefinition,
  type BucketQuota,
  GetAccessResponse,
} from '../../gen/kindred/v1/access.ts';
import { ClusterServiceDefinition } from '../../gen/kindred/v1/cluster.ts';
import type { ClusterClient } from '../client/client.ts';
import { CallFailure } from '../client/failure.ts';
import { UsageError } from '../output/terminal.ts';
import type { BackupBucket, BackupManifest } from './backup-folder.ts';
import { ImportRun, type ImportTotals } from './import-run.ts';
import { fileLines } from './line-reader.ts';
import { type ClusterConfiguration, type PlannedBucket, planBucket } from './planned-bucket.ts';
import { IncompleteExport, type RecordLine, recordsOf } from './record-lines.ts';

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

export type RestoredAccess =
  /** `withheld` lists the quotas of the incomplete buckets. */
  | {
      readonly kind: 'restored';
      readonly changes: readonly AccessChange[];
      readonly withheld: readonly BucketQuota[];
    }
  /** `missing` lists the changes that the cluster hasn't confirmed. */
  | { readonly kind: 'failed'; readonly missing: readonly AccessChange[]; readonly failure: CallFailure }
  /** The cluster has everything that is in the backup. */
  | { readonly kind: 'present' }
  /** The cluster lacks something from the backup, but it has roles or identities of its own. */
  | { readonly kind: 'kept' }
  | { readonly kind: 'denied' };

/** The maximum number of changes in one ChangeAccess request. */
const accessChangesMax = 1_000;

/**
 * Restores the backup's roles, identities and quotas. Call this after importing the records, which a quota could reject or throttle.
 * For the same reason, the `incomplete` buckets don't get their quotas.
 */
export async function restoreAccess(
  client: ClusterClient,
  { access }: BackupManifest,
  incomplete: readonly string[],
): Promise<RestoredAccess> {
  const saved = accessChanges(GetAccessResponse.fromJSON(access ?? {}));
  if (saved.size === 0) return { kind: 'present' };
  let unconfirmed: readonly AccessChange[] = [...saved.values()].map((change) => ({ change }));
  try {
    const present = accessChanges(await client.query(AccessServiceDefinition, 'getAccess', {}));
    const missing = [...saved].filter(([name]) => !present.has(name));
    if (missing.length === 0) return { kind: 'present' };
    if ([...present.values()].some((change) => change?.$case !== 'bucketQuota')) return { kind: 'kept' };
    const withheld: BucketQuota[] = [];
    const changes: AccessChange[] = [];
    for (const [, change] of missing) {
      if (change?.$case === 'bucketQuota' && incomplete.includes(change.value.bucket))
        withheld.push(change.value);
      else changes.push({ change });
    }
    for (let from = 0; from < changes.length; from += accessChangesMax) {
      unconfirmed = changes.slice(from);
      const request = { changes: unconfirmed.slice(0, accessChangesMax) };
      await client.write((node) => node.call(AccessServiceDefinition, 'changeAccess', request));
    }
    return { kind: 'restored', changes, withheld };
  } catch (error) {
    if (!(error instanceof CallFailure)) throw error;
    if (error.code === 'PERMISSION_DENIED') return { kind: 'denied' };
    return { kind: 'failed', missing: unconfirmed, failure: error };
  }
}

/** Returns the changes that create a policy, keyed by what each one creates. Roles precede the identities that have them. */
function accessChanges({
  roles,
  identities,
  bucketQuotas,
}: GetAccessResponse): ReadonlyMap<string, AccessChange['change']> {
  const changes = new Map<string, AccessChange['change']>();
  for (const value of roles)
    if (value.name !== 'admin') changes.set(`role ${value.name}`, { $case: 'role', value });
  for (const value of identities) changes.set(`identity ${value.name}`, { $case: 'identity', value });
  for (const value of bucketQuotas) changes.set(`quota ${value.bucket}`, { $case: 'bucketQuota', value });
  return changes;
}
