/** The interface through which a restore or a rewind reads a backup, and its implementation for a backup directory. */

import { join } from 'node:path';
import { recordsText } from '../toolkit/output/progress-line.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import {
  type BackupBucket,
  type BackupHeader,
  backupProblems,
  fileProblem,
  lacksProof,
  readManifest,
} from './backup-folder.ts';
import type { NodeIdentities } from './core/cluster-identity.ts';
import { fileLines } from './line-reader.ts';
import { recordBytes } from './record-json.ts';
import { IncompleteExport, type RecordLine, recordsOf } from './record-lines.ts';

export interface SavedBackup {
  /** The arguments that select this backup in a suggested command. */
  readonly words: readonly string[];
  readonly manifest: BackupHeader;
  /** The name of the source cluster, with the ID that a repository gives it. */
  readonly cluster: string;
  /** The nodes of that cluster. It is empty if the backup doesn't record them. */
  readonly nodes: NodeIdentities;
  readonly buckets: readonly SavedBucket[];
  /**
   * Yields a bucket's records in batches, in the order of an export and with each key once. `into` renames the bucket. Throws
   * UsageError if the backup is corrupt, and CommandError if its storage fails. With `onLoss`, it skips the corrupt parts instead,
   * and describes each loss in a phrase such as "lacks 3 keys, because ...".
   */
  records(
    bucket: string,
    into?: string,
    onLoss?: (text: string) => void,
  ): AsyncIterable<readonly SavedRecord[]>;
  /** Verifies the buckets, and returns one message for each problem. */
  problems(buckets: readonly string[], options: CheckOptions): Promise<readonly string[]>;
}

export interface SavedBucket {
  readonly name: string;
  readonly records: number;
  /** Why the backup doesn't have the whole bucket, or `undefined` if it does. */
  readonly unfinished: string | undefined;
  /** What the user should know before relying on the bucket's records. */
  readonly warnings: readonly string[];
  /** True if the bucket may hold part of a transaction, and must not be used without `--allow-unproven`. */
  readonly isUnproven: boolean;
}

export interface SavedRecord {
  /** An encoded `ExportedRecord`. */
  readonly bytes: Uint8Array;
  /** Identifies the record in error messages. It may be computed on demand. */
  readonly place: string;
}

export interface CheckOptions {
  /** If true, a repository also decodes every record. Otherwise, it only compares checksums. */
  readonly isThorough: boolean;
  readonly onProgress: (fraction: number) => void;
}

const batchRecordsMax = 500;
const batchBytes = 512 * 1024;

export function localWarnings({ name, isLocal }: Pick<BackupBucket, 'name' | 'isLocal'>): string[] {
  return isLocal === true
    ? [`bucket ${name} was read with --local, so it may lack writes from other regions`]
    : [];
}

function proofWarning({ name, hadTransactions }: BackupBucket): string {
  return hadTransactions === true
    ? `bucket ${name} has had transactions, and the backup may hold part of one`
    : `it is not known whether bucket ${name} has had transactions. If it has, the backup may hold part of one`;
}

/** Throws UsageError if the directory has no usable manifest. */
export async function folderBackup(directory: string): Promise<SavedBackup> {
  const manifest = await readManifest(directory);
  if (manifest === undefined)
    throw new UsageError(
      `${directory} is not a backup: it has no backup.json. If it is a repository, put --repo before it`,
    );
  const named = (names: readonly string[]): BackupBucket[] =>
    manifest.buckets.filter(({ name }) => names.includes(name));
  return {
    words: [directory],
    manifest,
    cluster: manifest.cluster,
    nodes: manifest.nodes,
    buckets: manifest.buckets.map((bucket) => ({
      name: bucket.name,
      records: bucket.files.reduce((sum, file) => sum + file.records, 0),
      unfinished: bucket.isDone ? undefined : 'the backup was interrupted',
      warnings: [...(lacksProof(manifest, bucket) ? [proofWarning(bucket)] : []), ...localWarnings(bucket)],
      // A backup that doesn't say whether the bucket has had transactions may be older than that feature.
      isUnproven: lacksProof(manifest, bucket) && bucket.hadTransactions === true,
    })),
    async *records(bucket, into, onLoss) {
      for (const file of named([bucket]).flatMap(({ files }) => files)) {
        const problem = onLoss && (await fileProblem(directory, file));
        if (problem === undefined) yield* fileRecords(directory, file.name, into ?? bucket);
        else onLoss?.(`lacks ${recordsText(file.records)}, because ${problem}`);
      }
    },
    problems(names, { onProgress }) {
      const buckets = named(names);
      const files = buckets.flatMap(({ files }) => files);
      let checked = 0;
      return backupProblems(directory, buckets, () => onProgress(checked++ / files.length));
    },
  };
}

async function* fileRecords(
  directory: string,
  name: string,
  bucket: string,
): AsyncGenerator<readonly SavedRecord[], void, undefined> {
  const path = join(directory, name);
  let batch: SavedRecord[] = [];
  let length = 0;
  try {
    for await (const line of recordsOf([{ name: `${name}, `, lines: fileLines(path) }])) {
      batch.push({ bytes: encodedLine(line, bucket), place: line.place });
      length += line.text.length;
      if (batch.length < batchRecordsMax && length < batchBytes) continue;
      yield batch;
      batch = [];
      length = 0;
    }
  } catch (error) {
    if (!(error instanceof IncompleteExport)) throw error;
    throw new UsageError(`${path} has changed since it was checked: ${error.message}`, { cause: error });
  }
  if (batch.length > 0) yield batch;
}

function encodedLine({ text, place }: RecordLine, bucket: string): Uint8Array {
  try {
    return recordBytes(text, bucket);
  } catch (cause) {
    throw new UsageError(
      `${place}: ${(cause as Error).message}. If a newer release of kindred made the backup, use that release`,
      { cause },
    );
  }
}
