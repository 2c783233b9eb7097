/**
 * Records how far the logs have been synced. A log that ends early looks the same after a power failure as after corruption, but only
 * corruption can take synced bytes. The record is written after a sync and is itself synced a little later, so it may be old, but it
 * never claims too much. Each of its two sectors is a CRC-32 followed by JSON, and has one writer.
 *
 * RocksDB's logs also repeat the record in *proofs*, so that a hole before a proof can't pass for pages that were never synced.
 */

import { closeSync, fdatasyncSync, openSync, readdirSync, statSync, writeSync } from 'node:fs';
import { type FileHandle, open, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { crc32 } from '../../../env/crc32.ts';
import type { Timer, Timers } from '../../../env/env.ts';
import { type ReadOptions, readPart } from '../../data-directory/read-only-file.ts';
import { entriesIn } from './key-versions.ts';
import { type LogPosition, pageBytes } from './log-pages.ts';

export interface SyncRecord {
  /** The synced length of each of RocksDB's logs, by name. */
  readonly logs: Readonly<Record<string, number>>;
  /** The page after the last synced entry of the front log. */
  readonly front: LogPosition | undefined;
}

/** The name sorts first, so that a program that copies files in order gets a record that isn't newer than the logs. */
export const syncRecordName = '.synced';
const sectorBytes = 512;
/** A write for every batch would slow down puts. */
const frontDelayMs = 10;
const syncDelayMs = 200;
/** A batch puts a proof under this key and deletes it again, so only the log has it. */
export const proofKey: Buffer = Buffer.from('\0format\0\0\0\0');

export function isLogName(name: string): boolean {
  return /^\d+\.log$/.test(name);
}

export function readSyncRecord(folder: string, options?: ReadOptions): SyncRecord {
  const bytes = readPart(join(folder, syncRecordName), options);
  const [logs = {}, front] = [0, sectorBytes].map((at) => {
    const text = bytes.subarray(at + 4, at + sectorBytes);
    return text.length > 0 && crc32(text) === bytes.readUInt32BE(at) ? JSON.parse(`${text}`) : undefined;
  });
  return { logs, front };
}

/** Returns the greatest length of each log that the record or a proof in these batches vouches for. */
export function provenLengths({ logs }: SyncRecord, batches: readonly Uint8Array[]): SyncRecord['logs'] {
  const lengths = { ...logs };
  for (const batch of batches) {
    const [first] = entriesIn(batch);
    if (first?.value === undefined || !proofKey.equals(first.key)) continue;
    const proven: SyncRecord['logs'] = JSON.parse(`${Buffer.from(first.value)}`);
    for (const [name, length] of Object.entries(proven)) lengths[name] = Math.max(length, lengths[name] ?? 0);
  }
  return lengths;
}

export async function resetSyncRecord(folder: string): Promise<void> {
  // A copy of the directory may share the old file through a hard link.
  await rm(join(folder, syncRecordName), { force: true });
  await writeFile(join(folder, syncRecordName), Buffer.alloc(2 * sectorBytes));
}

function sectorOf(content: object): Buffer {
  const sector = Buffer.alloc(sectorBytes, ' ');
  const text = JSON.stringify(content);
  if (text.length <= sectorBytes - 4) sector.write(text, 4);
  else sector.write('{}', 4);
  sector.writeUInt32BE(crc32(sector.subarray(4)));
  return sector;
}

/** Records the lengths of RocksDB's logs. It blocks, so it runs on the storage thread, which is the only one that appends to them. */
export class LogRecorder {
  readonly #folder: string;
  readonly #descriptor: number;
  #names: readonly string[] = [];
  #version: number | undefined;
  #proof: Buffer | undefined;
  #provenPages = 0;

  constructor(folder: string) {
    this.#folder = folder;
    this.#descriptor = openSync(join(folder, syncRecordName), 'r+');
  }

  /** Call this just before a sync. `version` must change whenever RocksDB starts a log. */
  measure(version: number | undefined): SyncRecord['logs'] {
    if (version === undefined || version !== this.#version)
      this.#names = readdirSync(this.#folder).filter(isLogName);
    this.#version = version;
    const lengths: Record<string, number> = {};
    for (const name of this.#names) {
      const length = statSync(join(this.#folder, name), { throwIfNoEntry: false })?.size ?? 0;
      if (length > 0) lengths[name] = length;
    }
    return lengths;
  }

  /** Call this when the database has been reopened, because its versions then start over. */
  forgetLogs(): void {
    this.#version = undefined;
  }

  /** Call this once that sync has succeeded. */
  record(lengths: SyncRecord['logs']): void {
    writeSync(this.#descriptor, sectorOf(lengths), 0, sectorBytes, 0);
    // A hole is a whole page, so one proof for each page is enough.
    let pages = 0;
    for (const name in lengths) pages += Math.floor((lengths[name] as number) / pageBytes);
    if (pages !== this.#provenPages) this.#proof = Buffer.from(JSON.stringify(lengths));
    this.#provenPages = pages;
  }

  /** Makes the record durable. */
  sync(): void {
    fdatasyncSync(this.#descriptor);
  }

  /** Returns the proof that the next batch must begin with, if any. */
  takeProof(): Buffer | undefined {
    const proof = this.#proof;
    this.#proof = undefined;
    return proof;
  }

  close(): void {
    closeSync(this.#descriptor);
  }
}

export interface FrontRecorderDependencies {
  readonly timers: Pick<Timers, 'after'>;
  readonly position: () => LogPosition;
  readonly onError: (cause: unknown) => void;
}

/** Records the end of the front log shortly after either log has moved, and then syncs both sectors. No write waits for that. */
export class FrontRecorder {
  readonly #path: string;
  readonly #deps: FrontRecorderDependencies;
  #file: FileHandle | undefined;
  #timer: Timer | undefined;
  #syncTimer: Timer | undefined;
  #writing: Promise<void> = Promise.resolve();

  constructor(folder: string, dependencies: FrontRecorderDependencies) {
    this.#path = join(folder, syncRecordName);
    this.#deps = dependencies;
  }

  readonly moved = (): void => {
    this.#timer ??= this.#later(frontDelayMs, async () => {
      this.#timer = undefined;
      this.#file ??= await open(this.#path, 'r+');
      await this.#file.write(sectorOf(this.#deps.position()), 0, sectorBytes, sectorBytes);
      this.#syncTimer ??= this.#later(syncDelayMs, async () => {
        this.#syncTimer = undefined;
        await this.#file?.datasync();
      });
    });
  };

  /** The log must be closed first. */
  async close(): Promise<void> {
    this.#timer?.cancel();
    await this.#writing;
    this.#syncTimer?.cancel();
    await this.#writing;
    await this.#file?.close();
  }

  #later(delayMs: number, task: () => Promise<void>): Timer {
    return this.#deps.timers.after(delayMs, () => {
      this.#writing = this.#writing.then(task).catch(this.#deps.onError);
    });
  }
}
