/**
 * Makes LevelDB's deletions cheap. It deletes a file while it holds the lock that every read and write needs, and a file system takes
 * tens of milliseconds to give back what some MiB occupied (more on ext4 with `discard`): all of them waited, and with the thread that
 * reads, the node. RocksDB has a thread that deletes in the background for the same reason (SstFileManager).
 *
 * A file that somebody has open loses only its name when it is deleted. So the files are kept open here, and closed once their names are
 * gone: that gives the room back, off the lock. After a crash the system closes them.
 */

import { type FileHandle, open, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Timer, Timers } from '../env/env.ts';

/** A log lasts for seconds, unless hundreds of MiB a second are written. */
const lookEveryMs = 250;
/**
 * With more files than this, the folder is checked less often, because reading the names also takes the node's thread a moment.
 */
const filesPerLook = 1_000;
/** The part of the process's open files that may be used here. The rest is for connections, and for LevelDB itself. */
const openShareMax = 1 / 4;
/** Used if the limit of the process is unknown or not set. */
const openMaxUnknown = 10_000;

export class DeferredDeletion {
  readonly #folder: string;
  readonly #timer: Timer;
  readonly #openMax: number;
  readonly #open = new Map<string, FileHandle>();
  #look: Promise<void> | undefined;
  /** The number of checks to skip. */
  #passes = 0;

  /**
   * For the files of one LevelDB, until `stop`. `openMax`: the most tables that are kept open. Others are deleted as slowly as
   * before.
   */
  constructor(folder: string, timers: Pick<Timers, 'every'>, openMax: number = openMaxOfProcess()) {
    this.#folder = folder;
    this.#openMax = openMax;
    this.#timer = timers.every(lookEveryMs, () => {
      if (this.#passes-- <= 0) void this.look();
    });
  }

  /** Opens new files, and closes those that were deleted. Resolves when that is done. Never rejects. */
  look(): Promise<void> {
    this.#look ??= this.#renew().finally(() => {
      this.#look = undefined;
    });
    return this.#look;
  }

  async #renew(): Promise<void> {
    // If the folder cannot be read now, nothing is known about its files.
    const names = await readdir(this.#folder).catch(() => undefined);
    if (names === undefined) return;
    this.#passes = Math.floor(names.length / filesPerLook);
    const there = new Set(names);
    for (const [name, file] of this.#open) {
      if (there.has(name)) continue;
      this.#open.delete(name);
      // One after the other, because each may take one of the few threads that writes also need.
      await closed(file);
    }
    for (const name of names) {
      // There are two or three logs at a time, and each is deleted soon.
      const isWanted = name.endsWith('.log') || (name.endsWith('.ldb') && this.#open.size < this.#openMax);
      if (!isWanted || this.#open.has(name)) continue;
      try {
        this.#open.set(name, await open(join(this.#folder, name)));
      } catch (error) {
        // If no more files can be opened, deletions are as slow as before.
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT') return;
      }
    }
  }

  /** Closes all. */
  async stop(): Promise<void> {
    this.#timer.cancel();
    await this.#look;
    await Promise.all([...this.#open.values()].map(closed));
    this.#open.clear();
  }
}

function openMaxOfProcess(): number {
  // Otherwise the report blocks on a reverse DNS lookup for every open socket (nodejs/node#46060).
  const report = process.report as typeof process.report & { excludeNetwork: boolean };
  const { excludeNetwork } = report;
  report.excludeNetwork = true;
  const { userLimits } = report.getReport() as unknown as {
    readonly userLimits?: { readonly open_files?: { readonly soft: number | 'unlimited' } };
  };
  report.excludeNetwork = excludeNetwork;
  const limit = Number(userLimits?.open_files?.soft);
  return Number.isNaN(limit) ? openMaxUnknown : Math.floor(limit * openShareMax);
}

/** Nothing was written through this handle, so an error says nothing about the data. */
function closed(file: FileHandle): Promise<void> {
  return file.close().catch(() => undefined);
}
