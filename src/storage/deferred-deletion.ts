/**
 * Makes LevelDB's file deletions cheap. LevelDB deletes a file while holding the lock that every read and write needs, and freeing
 * a few MiB takes tens of milliseconds (longer on ext4 with `discard`). Reads are synchronous, so the whole node would stall.
 * RocksDB deletes on a background thread for the same reason (SstFileManager).
 *
 * Unlinking an open file only removes its name. This class keeps the files open and closes each one after LevelDB has unlinked it,
 * which frees the space outside the lock. After a crash, the kernel closes the files.
 */

import { type FileHandle, open, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { planStorageDescriptors } from '../config/descriptor-budget.ts';
import { descriptorLimit } from '../env/descriptor-limit.ts';
import type { Timer, Timers } from '../env/env.ts';

/**
 * How often to check for new and deleted files. This is often enough to see each log file, because a log normally exists for
 * several seconds.
 */
const pollIntervalMs = 250;
/** Directories with more files than this are polled less often, because listing them blocks the main thread. */
const filesPerPoll = 1_000;

export class DeferredDeletion {
  readonly #folder: string;
  readonly #timer: Timer;
  readonly #openMax: number;
  readonly #open = new Map<string, FileHandle>();
  #poll: Promise<void> | undefined;
  /** The number of polls to skip. */
  #passes = 0;

  /**
   * Polls a LevelDB directory until `stop` is called. Keeps at most `openMax` table files open. Tables beyond that limit are still
   * slow to delete.
   */
  constructor(
    folder: string,
    timers: Pick<Timers, 'every'>,
    openMax: number = planStorageDescriptors(descriptorLimit()).tables,
  ) {
    this.#folder = folder;
    this.#openMax = openMax;
    this.#timer = timers.every(pollIntervalMs, () => {
      if (this.#passes-- <= 0) void this.look();
    });
  }

  /** Opens new files and closes deleted ones. Never rejects. */
  look(): Promise<void> {
    this.#poll ??= this.#renew().finally(() => {
      this.#poll = undefined;
    });
    return this.#poll;
  }

  async #renew(): Promise<void> {
    // If the directory is unreadable, skip this poll.
    const names = await readdir(this.#folder).catch(() => undefined);
    if (names === undefined) return;
    this.#passes = Math.floor(names.length / filesPerPoll);
    const there = new Set(names);
    for (const [name, file] of this.#open) {
      if (there.has(name)) continue;
      this.#open.delete(name);
      // Close one file at a time, because each close may occupy one of the few libuv threads, which writes also need.
      await closed(file);
    }
    for (const name of names) {
      // Logs are exempt from the limit, because only two or three exist at a time and they are short-lived.
      const isWanted = name.endsWith('.log') || (name.endsWith('.ldb') && this.#open.size < this.#openMax);
      if (!isWanted || this.#open.has(name)) continue;
      try {
        this.#open.set(name, await open(join(this.#folder, name)));
      } catch (error) {
        // Give up if no more files can be opened. The only cost is that deleting the remaining files is slow.
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT') return;
      }
    }
  }

  async stop(): Promise<void> {
    this.#timer.cancel();
    await this.#poll;
    await Promise.all([...this.#open.values()].map(closed));
    this.#open.clear();
  }
}

/** Closes a file and ignores errors, which can't affect the data because the handle is read-only. */
function closed(file: FileHandle): Promise<void> {
  return file.close().catch(() => undefined);
}
