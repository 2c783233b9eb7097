/**
 * A backup directory holds a manifest, `backup.json`, and data files. Each data file is a valid export on its own. The manifest is
 * rewritten after each file, so an interrupted backup resumes after the last completed file.
 */

import { readFile, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { UsageError } from '../toolkit/output/terminal.ts';
import type { WorkDirectory } from '../toolkit/work-directory.ts';
import type { NodeIdentities } from './core/cluster-identity.ts';
import { fileLines } from './line-reader.ts';
import { crcText, ExportCheck, IncompleteExport, noRecords, withRecord } from './record-lines.ts';

export interface BackupFile {
  readonly name: string;
  readonly records: number;
  /** The checksum of the file's records. See record-lines.ts. */
  readonly crc32: string;
  readonly bytes: number;
}

export interface BackupBucket {
  readonly name: string;
  readonly files: readonly BackupFile[];
  /** The base64 token from which the export resumes. Empty at the start. */
  readonly resumeToken: string;
  readonly isDone: boolean;
  /** True if any of the files was read with `--local`. */
  readonly isLocal?: boolean;
  /** See `ExportResponse.had_transactions`. Absent if it is unknown. */
  readonly hadTransactions?: boolean | undefined;
  /** True if the files are proven to hold only whole transactions. See `ExportResponse.proof`. */
  readonly isWhole?: true;
}

/** A bucket's settings, in the format of the configuration file. */
export type BucketSettings = Readonly<Record<string, unknown>> & { readonly name: string };

/** The content of `backup.json`. Backups are kept for years, so the only allowed change is adding fields. */
export interface BackupManifest {
  readonly kindredBackup: 1;
  readonly cluster: string;
  /** See `ExportConfigurationResponse.cluster_uid`. */
  readonly clusterUid?: string | undefined;
  /** The start time in ISO 8601. Later writes may be missing from the backup. */
  readonly begun: string;
  /** Null until the backup is complete. */
  readonly finished: string | null;
  /** The output of `kindred cluster export`. */
  readonly configuration: { readonly buckets: readonly BucketSettings[] };
  /** The version of the cluster map, which is never older than `configuration`, or 0 if it is unknown. */
  readonly mapNumber: number;
  /**
   * A revision that the source cluster had reached at the time of the backup. A restore makes the target cluster assign higher
   * revisions to linearizable keys. It is 0 if it is unknown.
   */
  readonly recentRevision: number;
  /** Roles, identities and quotas, without tokens. Null if the caller lacked permission to read them. */
  readonly access: unknown;
  /** Set if the backup may lack acknowledged writes or whole buckets. It is a clause that says why. */
  readonly incomplete?: string | undefined;
  /** Tells a resumed backup whether the cluster has been rebuilt. */
  readonly nodes: NodeIdentities;
  readonly buckets: readonly BackupBucket[];
}

/** What a backup records besides its buckets, whether it is in a directory or in a repository. */
export type BackupHeader = Omit<BackupManifest, 'kindredBackup' | 'nodes' | 'buckets'>;

/** The values of the fields that a stored manifest may lack. */
export const headerDefaults = { mapNumber: 0, recentRevision: 0 } as const;

const manifestName = 'backup.json';

/** Returns `undefined` if there is no manifest. Throws UsageError if it is unusable. */
export async function readManifest(directory: string): Promise<BackupManifest | undefined> {
  const path = join(directory, manifestName);
  let text: string;
  try {
    text = await readFile(path, 'utf8');
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT') return undefined;
    if (code === 'ENOTDIR')
      throw new UsageError(`${directory} is a file, but a backup is a directory`, { cause: error });
    throw new UsageError(`${path} cannot be read: ${message}`, { cause: error });
  }
  try {
    const manifest = { ...headerDefaults, nodes: {}, ...JSON.parse(text) } as BackupManifest;
    const hasBuckets = Array.isArray(manifest.buckets) && Array.isArray(manifest.configuration?.buckets);
    if (manifest.kindredBackup === 1 && hasBuckets) return manifest;
  } catch (error) {
    throw new UsageError(`${path} is corrupt: ${(error as Error).message}`, { cause: error });
  }
  throw new UsageError(`${path} is not a backup manifest that this release of kindred supports`);
}

/** Replaces the manifest atomically. */
export async function writeManifest(work: WorkDirectory, manifest: BackupManifest): Promise<void> {
  await writeFile(join(work.path, manifestName), `${JSON.stringify(manifest, undefined, 2)}\n`, {
    flush: true,
  });
  await work.publish(manifestName);
}

export function isLinearizableIn(
  { configuration }: Pick<BackupHeader, 'configuration'>,
  name: string,
): boolean {
  return configuration.buckets.some((one) => one.name === name && one['conflict_policy'] === 'linearizable');
}

/** Returns true if a finished bucket may hold part of a transaction, as with `--allow-incomplete` or in an earlier release's backup. */
export function lacksProof(manifest: BackupManifest, bucket: BackupBucket): boolean {
  const { name, isDone, hadTransactions, isWhole } = bucket;
  return isDone && isWhole !== true && hadTransactions !== false && isLinearizableIn(manifest, name);
}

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

/** Verifies a file against its manifest entry. Returns the problem, if any. */
export async function fileProblem(directory: string, file: BackupFile): Promise<string | undefined> {
  const path = join(directory, file.name);
  const check = new ExportCheck();
  let sum = noRecords;
  try {
    const { size } = await stat(path);
    if (size !== file.bytes) return `${path} has ${size} bytes, but should have ${file.bytes}`;
    for await (const line of fileLines(path)) if (check.next(line)) sum = withRecord(sum, line);
    check.finish();
  } catch (error) {
    if (error instanceof IncompleteExport) return `${path} is incomplete: ${error.message}`;
    if (error instanceof UsageError) return error.message;
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === undefined) throw error;
    return code === 'ENOENT' ? `${path} is missing` : `${path} cannot be read: ${message}`;
  }
  const isSame = sum.records === file.records && crcText(sum.crc32) === file.crc32;
  return isSame ? undefined : `the records in ${path} don't match the manifest`;
}
