/**
 * A backup on the disk: `backup.json` lists its parts, and each file beside it is a complete export. The list is written again
 * after each file, so a backup that was interrupted continues after the last file.
 */

import { open, readFile, rename, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { UsageError } from '../output/terminal.ts';
import { fileLines } from './line-reader.ts';
import { crcText, ExportCheck, IncompleteExport, noRecords, withRecord } from './record-lines.ts';

export interface BackupFile {
  readonly name: string;
  readonly records: number;
  /** Of its records: see record-lines.ts. */
  readonly crc32: string;
  readonly bytes: number;
}

export interface BackupBucket {
  readonly name: string;
  readonly files: readonly BackupFile[];
  /** Where the export goes on, as base64. Empty: from the start. */
  readonly resumeToken: string;
  readonly isDone: boolean;
}

/** The settings of a bucket with the names and values of a configuration file. */
export type BucketSettings = Readonly<Record<string, unknown>> & { readonly name: string };

/** The content of `backup.json`. Backups are kept for years, so it may only gain parts. */
export interface BackupManifest {
  readonly kindredBackup: 1;
  readonly cluster: string;
  /** ISO 8601. What was written later may be missing. */
  readonly begun: string;
  /** `null`: it is not finished. */
  readonly finished: string | null;
  /** `kindred cluster export`. */
  readonly configuration: { readonly buckets: readonly BucketSettings[] };
  /** The number of the cluster map that had these buckets, or of a newer one. */
  readonly mapNumber?: number;
  /** A restore advances the revisions of linearizable keys past this one. Backups of release 0.2.0 lack it. */
  readonly recentRevision?: number;
  /** Roles, identities and quotas, without tokens. `null`: whoever made the backup may not see them. */
  readonly access: unknown;
  readonly buckets: readonly BackupBucket[];
}

const manifestName = 'backup.json';

/** `undefined`: there is none. Throws UsageError if it cannot be used. */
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
    const manifest = JSON.parse(text) as BackupManifest;
    if (manifest.kindredBackup === 1 && Array.isArray(manifest.buckets)) return manifest;
  } catch (error) {
    throw new UsageError(`${path} is damaged: ${(error as Error).message}`, { cause: error });
  }
  throw new UsageError(`${path} is not of a backup that this release of kindred reads`);
}

/** In one step: a crash leaves the old one or the new one. */
export async function writeManifest(directory: string, manifest: BackupManifest): Promise<void> {
  const path = join(directory, manifestName);
  const file = await open(`${path}.new`, 'w');
  try {
    await file.writeFile(`${JSON.stringify(manifest, undefined, 2)}\n`);
    await file.sync();
  } finally {
    await file.close();
  }
  await rename(`${path}.new`, path);
}

/** Reads a whole file. Returns why it is not what the backup says, or `undefined`. */
export async function fileProblem(directory: string, file: BackupFile): Promise<string | undefined> {
  const path = join(directory, file.name);
  const check = new ExportCheck();
  let sum = noRecords;
  try {
    const { size } = await stat(path);
    if (size !== file.bytes) return `${path} has ${size} bytes, and should have ${file.bytes}`;
    for await (const line of fileLines(path)) if (check.next(line)) sum = withRecord(sum, line);
    check.finish();
  } catch (error) {
    if (error instanceof IncompleteExport) return `${path} is not whole: ${error.message}`;
    if (error instanceof UsageError) return error.message;
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === undefined) throw error;
    return code === 'ENOENT' ? `${path} is missing` : `${path} cannot be read: ${message}`;
  }
  const isSame = sum.records === file.records && crcText(sum.crc32) === file.crc32;
  return isSame ? undefined : `${path} holds other records than it should`;
}
