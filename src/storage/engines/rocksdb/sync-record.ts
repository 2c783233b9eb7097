/**
 * Records how far the logs have been synced. A log that ends early looks the same after a power failure as after corruption, but only
 * corruption can take synced bytes. The record is written after a sync and is never synced itself, so it may be old or missing, but
 * it never claims too much. Each of its two sectors is a CRC-32 followed by JSON, and has one writer.
 */

import { closeSync, openSync, readdirSync, statSync, writeSync } from 'node:fs';
import { type FileHandle, open, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { crc32 } from '../../../env/crc32.ts';
import type { Timer, Timers } from '../../../env/env.ts';
import { type ReadOptions, readPart } from '../../data-directory/read-only-file.ts';
import type { LogPosition } from './log-pages.ts';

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

/** Records the end of the front log shortly after it has moved. No write waits for that. */
export class FrontRecorder {
  readonly #path: string;
  readonly #deps: FrontRecorderDependencies;
  #file: FileHandle | undefined;
  #timer: Timer | undefined;
  #writing: Promise<void> = Promise.resolve();

  constructor(folder: string, dependencies: FrontRecorderDependencies) {
    this.#path = join(folder, syncRecordName);
    this.#deps = dependencies;
  }

  readonly moved = (): void => {
    this.#timer ??= this.#deps.timers.after(frontDelayMs, () => {
      this.#writing = this.#writing.then(() => this.#write()).catch(this.#deps.onError);
    });
  };

  /** The log must be closed first. */
  async close(): Promise<void> {
    this.#timer?.cancel();
    await this.#writing;
    await this.#file?.close();
  }

  async #write(): Promise<void> {
    this.#timer = undefined;
    this.#file ??= await open(this.#path, 'r+');
    await this.#file.write(sectorOf(this.#deps.position()), 0, sectorBytes, sectorBytes);
  }
}
