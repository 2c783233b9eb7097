/** Exports one bucket to a backup directory, in size-limited files that are verified after they are written. */

import { rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { ClusterClient } from '../toolkit/client/client.ts';
import { CallFailure } from '../toolkit/client/failure.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import type { WorkDirectory } from '../toolkit/work-directory.ts';
import { type BackupBucket, type BackupFile, fileProblem } from './backup-folder.ts';
import { type BackupClock, type BackupReach, backupRequest } from './cluster-facts.ts';
import { CorrectionFile } from './correction-file.ts';
import { type ExportedPart, exportRange, hasWholeTransactions, TornBucket } from './export-stream.ts';
import { fileLines } from './line-reader.ts';
import { fileOutput, type LineOutput } from './record-file.ts';
import { recordLine } from './record-json.ts';
import {
  crcText,
  endLine,
  headerLine,
  IncompleteExport,
  noRecords,
  recordsOf,
  withRecord,
} from './record-lines.ts';
import { isOutdated, isTransientFailure } from './retry-budget.ts';

export interface BackupOptions extends BackupReach {
  readonly signal: AbortSignal;
  readonly clock: BackupClock;
  readonly note: (text: string) => void;
  readonly onProgress: (bucket: string, progress: number, records: number) => void;
  /** The approximate uncompressed size of a file. */
  readonly fileBytes?: number;
}

export interface BucketBackup extends BackupOptions {
  readonly client: ClusterClient;
  readonly work: WorkDirectory;
  readonly cluster: string;
  readonly isLinearizable: boolean;
  /** See `exportRange` for this field and the next two. */
  readonly mapVersion: number;
  readonly waitsForFirst: boolean;
  readonly mayWait: boolean;
  /** Writes the bucket's progress to the manifest. */
  readonly record: (bucket: BackupBucket) => Promise<void>;
}

export interface BucketOutcome {
  readonly failure: CallFailure | undefined;
  /** True if the export failed only after it had waited for an outage to end. */
  readonly hasWaited: boolean;
  /** True if the bucket was deleted before all of its keys were read. It then remains unfinished. */
  readonly isDeleted: boolean;
}

interface Exported extends BucketOutcome {
  readonly bucket: BackupBucket;
  /** Undefined unless the export reached its end. */
  readonly last: ExportedPart | undefined;
}

const defaultFileBytes = 256 * 1024 * 1024;
const writtenBytesMin = 64 * 1024;

/**
 * Saves the rest of a bucket, until it is done or the signal is aborted. A copy that may hold part of a transaction is discarded.
 * Throws UsageError if a file can't be written.
 */
export async function saveBucket(backup: BucketBackup, before: BackupBucket): Promise<BucketOutcome> {
  const { isLinearizable, allowIncomplete, note } = backup;
  const files = new BucketFiles(backup);
  for (let bucket = before, mayRetry = true; ; mayRetry = false) {
    const exported = await files.export(bucket);
    const { last } = exported;
    if (last === undefined || allowIncomplete === true || hasWholeTransactions(last, isLinearizable)) {
      await files.publish(exported.bucket);
      return exported;
    }
    bucket = await files.discard(exported.bucket);
    const failure = new TornBucket(last.proof);
    if (!mayRetry || !failure.mayRetry) return { ...exported, failure };
    note(`bucket ${bucket.name} is saved again to get whole transactions, because ${last.proof?.reason}`);
  }
}

class BucketFiles {
  readonly #backup: BucketBackup;
  /** The finished files that are still in the work directory. */
  readonly #unpublished = new Set<string>();

  constructor(backup: BucketBackup) {
    this.#backup = backup;
  }

  /** If the process dies after replacing a file, the manifest no longer matches it, so the next run starts the bucket over. */
  async publish(bucket: BackupBucket): Promise<void> {
    for (const name of this.#unpublished) await this.#backup.work.publish(name);
    this.#unpublished.clear();
    await this.#backup.record(bucket);
  }

  /** Removes a bucket's files, and returns its state before the first one. */
  async discard({ name, files }: BackupBucket): Promise<BackupBucket> {
    const { work, record } = this.#backup;
    const empty = { name, files: [], resumeToken: '', isDone: false };
    await record(empty);
    for (const file of files) {
      const own = join(work.path, file.name);
      // Unlike a deletion, this rename fails if another run has taken over.
      if (!this.#unpublished.delete(file.name)) await rename(join(work.parent, file.name), own);
      await rm(own);
    }
    return empty;
  }

  /** Writes all files from a single call, because only such an export can be proven. Publishes every file but the last. */
  async export(before: BackupBucket): Promise<Exported> {
    const { client, work, signal, local, onProgress, mapVersion, waitsForFirst, mayWait } = this.#backup;
    const { name } = before;
    const corrections = new CorrectionFile(join(work.path, `${name}.corrections`));
    const request = {
      ...backupRequest(name, this.#backup),
      resumeToken: Buffer.from(before.resumeToken, 'base64'),
    };
    let bucket = before;
    let file = await this.#open(name, fileNameOf(bucket));
    let records = bucket.files.reduce((sum, each) => sum + each.records, 0);
    let latest: ExportedPart | undefined;
    let failure: CallFailure | undefined;
    const finishFile = async (isDone: boolean): Promise<void> => {
      const written = await file.close();
      if (written.records === 0 && !isDone) return await rm(join(work.path, written.name));
      this.#unpublished.add(written.name);
      bucket = {
        ...bucket,
        files: [...bucket.files, written],
        resumeToken:
          latest === undefined ? bucket.resumeToken : Buffer.from(latest.resumeToken).toString('base64'),
        isDone,
        hadTransactions: latest?.hadTransactions,
        ...(local === true && { isLocal: true }),
      };
    };
    try {
      let isDeleted = false;
      try {
        for await (const part of exportRange(client, request, signal, {
          mapVersion,
          waitsForFirst,
          mayWait,
        })) {
          latest = part;
          await file.write(part.records.map(recordLine));
          await corrections.add(part.corrections);
          records += part.records.length;
          onProgress(name, part.progress, records);
          if (part.done || file.written < (this.#backup.fileBytes ?? defaultFileBytes)) continue;
          await finishFile(false);
          await this.publish(bucket);
          file = await this.#open(name, fileNameOf(bucket));
        }
      } catch (error) {
        if (!(error instanceof CallFailure)) throw error;
        isDeleted = error.reason === 'BUCKET_UNKNOWN' && !isOutdated(error, mapVersion);
        if (!isDeleted) failure = error;
      }
      const last = latest?.done === true ? latest : undefined;
      await finishFile(last !== undefined);
      if (last?.proof?.proven === true)
        bucket = { ...bucket, files: await this.#correct(bucket, corrections), isWhole: true };
      const hasWaited =
        failure !== undefined &&
        (waitsForFirst || latest !== undefined) &&
        (isTransientFailure(failure) || isOutdated(failure, mapVersion));
      return { bucket, last, failure, hasWaited, isDeleted };
    } finally {
      await corrections.remove();
    }
  }

  /** Rewrites the files, so that they have each key once and need no special reader. New keys go at the end of the last file. */
  async #correct({ name: bucket, files }: BackupBucket, corrections: CorrectionFile): Promise<BackupFile[]> {
    const { work } = this.#backup;
    const corrected: BackupFile[] = [];
    for (const file of files) {
      if (corrections.isEmpty) {
        corrected.push(file);
        continue;
      }
      const { name } = file;
      const source = join(this.#unpublished.has(name) ? work.path : work.parent, name);
      const copy = await this.#open(bucket, `corrected.${name}`);
      try {
        await copy.writeAll(corrections.corrected(recordsOf([{ name, lines: fileLines(source) }])));
      } catch (cause) {
        if (!(cause instanceof IncompleteExport)) throw cause;
        throw new UsageError(`${source} changed after it was written: ${cause.message}. Check the disk`, {
          cause,
        });
      }
      if (file === files.at(-1)) await copy.writeAll(corrections.remaining());
      const written = await copy.close();
      await rename(join(work.path, written.name), join(work.path, name));
      this.#unpublished.add(name);
      corrected.push({ ...written, name });
    }
    return corrected;
  }

  async #open(bucket: string, name: string): Promise<FileInProgress> {
    const { work, cluster, clock } = this.#backup;
    const output = await fileOutput(join(work.path, name));
    await output.write(`${headerLine({ format: 1, cluster, bucket, begun: clock.now() })}\n`);
    return new FileInProgress(work.path, name, output);
  }
}

function fileNameOf({ name, files }: BackupBucket): string {
  return `${name}-${String(files.length + 1).padStart(5, '0')}.jsonl.gz`;
}

class FileInProgress {
  /** The uncompressed size of the records. */
  written = 0;
  readonly #directory: string;
  readonly #name: string;
  readonly #output: LineOutput;
  #sum = noRecords;

  constructor(directory: string, name: string, output: LineOutput) {
    this.#directory = directory;
    this.#name = name;
    this.#output = output;
  }

  async write(lines: readonly string[]): Promise<void> {
    if (lines.length === 0) return;
    for (const line of lines) this.#sum = withRecord(this.#sum, line);
    const text = `${lines.join('\n')}\n`;
    this.written += text.length;
    await this.#output.write(text);
  }

  async writeAll(lines: AsyncIterable<string>): Promise<void> {
    const batch: string[] = [];
    let bytes = 0;
    for await (const line of lines) {
      batch.push(line);
      bytes += line.length;
      if (bytes < writtenBytesMin) continue;
      await this.write(batch.splice(0));
      bytes = 0;
    }
    await this.write(batch);
  }

  /** Ends the file, so that it is a valid export on its own, and reads it back. */
  async close(): Promise<BackupFile> {
    const { records, crc32 } = this.#sum;
    await this.#output.write(`${endLine(this.#sum)}\n`);
    const file = { name: this.#name, records, crc32: crcText(crc32), bytes: await this.#output.close() };
    const problem = await fileProblem(this.#directory, file);
    if (problem !== undefined)
      throw new UsageError(`verification failed right after writing: ${problem}. Check the disk`);
    return file;
  }
}
