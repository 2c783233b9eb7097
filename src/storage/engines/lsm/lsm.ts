/**
 * The LSM engine: LevelDB through classic-level (O'Neil et al. 1996; https://github.com/google/leveldb). It is the default: a
 * write is one append, so group commit gains the most from each fsync, and reads of recent data do not touch the disk.
 */

import { existsSync } from 'node:fs';
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import { compareBytes } from '../../../core/bytes.ts';
import { Semaphore } from '../../../env/async.ts';
import { directorySizeBytes } from '../../data-directory/directories.ts';
import { type DirectoryLock, lockDirectory } from '../../data-directory/directory-lock.ts';
import { readDirectoryMark } from '../../data-directory/directory-marker.ts';
import { makeDirectory } from '../../data-directory/make-directory.ts';
import { DeferredDeletion } from '../../deferred-deletion.ts';
import type {
  DirectoryMark,
  EngineOperation,
  EngineOptions,
  EntryBlock,
  KeyRange,
  StorageEngine,
} from '../../engine.ts';
import { type LargeValueOptions, withLargeValues } from '../../value-files/large-value-engine.ts';
import { engineError, FailStop } from '../engine-failure.ts';
import { checkLsmFiles } from './lsm-check.ts';

/**
 * A larger log means fewer and larger tables, but also a longer replay at the start (16 MiB: about 100 ms). Writing a table
 * delays the writes after it, and the replicas of a key get the same writes. With logs of equal length all replicas would write
 * tables at the same time, and no quorum would be left to answer.
 */
const writeBufferBytesMin = 8 * 2 ** 20;
const writeBufferBytesMax = 24 * 2 ** 20;
/** Uncompressed blocks in memory, in addition to the operating system's page cache. */
const cacheBytes = 64 * 2 ** 20;
/** With the default of 2 MiB, a store of some GiB would have thousands of files, and the number of open files is limited. */
const tableFileBytes = 8 * 2 ** 20;

/** The entries that a walk asks LevelDB for at once, because each request costs as much as several entries. */
const entriesPerPage = 256;
/** Looking for a key costs as much as reading this many entries. */
const entriesPerSeek = 16;
/** LevelDB returns fewer entries if they reach this size. */
const pageBytes = 64 * 1024;
const noValue = new Uint8Array(0);

/** Ranges that are removed at the same time. Each takes one of libuv's threads (four by default), which writes need, too. */
const removalsMax = 2;

/** LevelDB forgets to begin a new log if the compaction has to wait behind two writes. Then it must be asked again. */
const flushAttemptsMax = 50;

/** After all keys of the stores. It is deleted again and again, so tables may reach up to it. */
const unusedKey = Uint8Array.of(0xff);
/** After that key. */
const beyondTables = Uint8Array.of(0xff, 0xff);

const binary = { keyEncoding: 'view', valueEncoding: 'view' } as const;

type LsmOptions = Pick<EngineOptions, 'path' | 'integrityCheck' | 'random' | 'timers'>;

/**
 * Opens the LevelDB in `path`/lsm after checking its files, and the files of large values beside it. Throws EngineError.
 *
 * A directory that an earlier release created has no such files, and gets none, because somebody may want to go back to that
 * release.
 */
export async function openLsmEngine(
  options: LsmOptions,
  large?: Omit<LargeValueOptions, 'folder'>,
): Promise<StorageEngine> {
  const folder = join(options.path, 'values');
  const lsm = await openLevel(options, folder);
  if (!existsSync(folder)) return lsm;
  try {
    return await withLargeValues(lsm, { folder, timers: options.timers, ...large });
  } catch (error) {
    await lsm.close().catch(() => undefined);
    throw error;
  }
}

async function openLevel(options: LsmOptions, valueFolder: string): Promise<LsmEngine> {
  const { path, random, timers } = options;
  const chance = random?.fraction() ?? 0.5;
  const lock = await lockDirectory(path);
  try {
    const folder = join(path, 'lsm');
    // Made before LevelDB, or a first start that was broken off would leave a directory like that of an earlier release.
    if (!existsSync(folder)) makeDirectory(valueFolder);
    const { tailDropped } = await checkLsmFiles(folder, { tables: options.integrityCheck !== 'quick' });
    // LevelDB's own text log. It is renamed at every opening, and could grow without limit in between.
    await rm(join(folder, 'LOG.old'), { force: true });
    const level = new ClassicLevel<Uint8Array, Uint8Array>(folder, {
      ...binary,
      writeBufferSize: Math.round(writeBufferBytesMin + chance * (writeBufferBytesMax - writeBufferBytesMin)),
      cacheSize: cacheBytes,
      maxFileSize: tableFileBytes,
    });
    const mark = await readDirectoryMark(path);
    await level.open();
    const deletion = timers === undefined ? undefined : new DeferredDeletion(folder, timers);
    return new LsmEngine(level, lock, path, { mark, tailDropped, deletion });
  } catch (cause) {
    // The first error says more than those that follow from it.
    await lock.release().catch(() => undefined);
    throw engineError(cause, 'opening the store in', path);
  }
}

class LsmEngine implements StorageEngine {
  readonly kind = 'lsm';
  readonly mark: DirectoryMark;
  readonly tailDropped: boolean;
  readonly #level: ClassicLevel<Uint8Array, Uint8Array>;
  readonly #lock: DirectoryLock;
  readonly #path: string;
  readonly #folder: string;
  readonly #state: FailStop;
  readonly #deletion: DeferredDeletion | undefined;
  readonly #removals = new Semaphore(removalsMax);

  constructor(
    level: ClassicLevel<Uint8Array, Uint8Array>,
    lock: DirectoryLock,
    path: string,
    found: {
      readonly mark: DirectoryMark;
      readonly tailDropped: boolean;
      readonly deletion: DeferredDeletion | undefined;
    },
  ) {
    this.#level = level;
    this.#lock = lock;
    this.#path = path;
    this.#folder = join(path, 'lsm');
    this.#state = new FailStop(path);
    this.mark = found.mark;
    this.tailDropped = found.tailDropped;
    this.#deletion = found.deletion;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    this.#state.check();
    try {
      return this.#level.getSync(key);
    } catch (cause) {
      throw engineError(cause, 'reading from', this.#path);
    }
  }

  async write(operations: readonly EngineOperation[], options: { readonly sync: boolean }): Promise<void> {
    this.#state.check();
    try {
      // For LevelDB's binding, this takes a third less CPU than an array of operations.
      const batch = this.#level.batch();
      for (const operation of operations) {
        if (operation.kind === 'put') batch.put(operation.key, operation.value);
        else batch.del(operation.key);
      }
      await batch.write({ sync: options.sync });
    } catch (cause) {
      // LevelDB itself would continue after a failed append, behind a torn entry at which recovery stops. So nothing may be
      // written any more.
      throw this.#state.fail(cause, 'writing to');
    }
  }

  /** LevelDB removes the keys on a thread of its own, so the thread that serves clients stays free. */
  removeRange(range: Pick<KeyRange, 'from' | 'to'>): Promise<void> {
    return this.#removals.run(() => this.#clear(range));
  }

  async #clear({ from, to }: Pick<KeyRange, 'from' | 'to'>): Promise<void> {
    this.#state.check();
    try {
      await this.#level.clear({ gte: from, lt: to });
    } catch (cause) {
      throw this.#state.fail(cause, 'writing to');
    }
  }

  async *entries(range: KeyRange): AsyncIterable<readonly [Uint8Array, Uint8Array]> {
    this.#state.check();
    const { from, to, limit = -1, keysOnly = false, reverse = false } = range;
    // A value that is not needed costs least as an empty string.
    const what = keysOnly ? { values: false, valueEncoding: 'utf8' } : { values: true };
    const iterator = this.#level.iterator({
      ...what,
      gte: from,
      lt: to,
      limit,
      reverse,
      highWaterMarkBytes: pageBytes,
    });
    try {
      for (;;) {
        // LevelDB ends a page early when its values are large.
        const page = await iterator.nextv(entriesPerPage);
        if (page.length === 0) return;
        for (const entry of page) {
          this.#state.check();
          yield keysOnly ? [entry[0], noValue] : entry;
        }
      }
    } catch (cause) {
      this.#state.check();
      throw engineError(cause, 'reading from', this.#path);
    } finally {
      await iterator.close();
    }
  }

  /** Uses one iterator for all ranges. The entries between two ranges are read or skipped, whichever costs less. */
  async *blocks(ranges: readonly KeyRange[], expected: number): AsyncIterable<readonly EntryBlock[]> {
    this.#state.check();
    const [first, last] = [ranges[0], ranges.at(-1)];
    if (first === undefined || last === undefined) return;
    const iterator = this.#level.iterator({ gte: first.from, lt: last.to, highWaterMarkBytes: pageBytes });
    try {
      let size = Math.min(entriesPerPage, expected);
      for (let at = 0; at < ranges.length; ) {
        const page = await iterator.nextv(size);
        this.#state.check();
        const end = page.at(-1)?.[0];
        if (end === undefined) return;
        const { blocks, next } = divided(page, ranges, at);
        if (blocks.length > 0) yield blocks;
        const wanted = ranges[next];
        if (wanted === undefined) return;
        const found = blocks.reduce((sum, { entries }) => sum + entries.length, 0);
        const isFarAway = page.length > entriesPerSeek * (next - at) || size < entriesPerSeek;
        if (isFarAway && compareBytes(end, wanted.from) < 0) {
          iterator.seek(wanted.from);
          size = Math.min(entriesPerPage, found + 1);
        } else size = Math.min(entriesPerPage, size * 4);
        at = next;
      }
    } catch (cause) {
      this.#state.check();
      throw engineError(cause, 'reading from', this.#path);
    } finally {
      await iterator.close();
    }
  }

  async sizeBytes(): Promise<number> {
    this.#state.check();
    return directorySizeBytes(this.#folder);
  }

  /**
   * A synced write syncs all of the current log file. That is everything unless there is an older log, which was closed without a
   * sync. It is deleted when its memtable has become a table, which is synced.
   */
  async flush(): Promise<void> {
    this.#state.check();
    try {
      await this.#syncLog();
      if ((await logNumbers(this.#folder)).length > 1) await this.#writeTables();
    } catch (cause) {
      throw this.#state.fail(cause, 'flushing');
    }
  }

  async #syncLog(): Promise<void> {
    await this.#level.batch([{ type: 'del', key: unusedKey }], { sync: true });
  }

  /** Makes LevelDB write its memtables as tables. */
  async #writeTables(): Promise<void> {
    const before = Math.max(...(await logNumbers(this.#folder)));
    // LevelDB does not say whether a compaction worked. It begins a new log before it writes the memtable of the old one ...
    for (let attempt = 1; Math.max(...(await logNumbers(this.#folder))) <= before; attempt++) {
      if (attempt > flushAttemptsMax)
        throw new Error('LevelDB could not begin a new log (a full disk, or too many open files)');
      // Every compaction begins with the memtables. No table reaches up to this key, so none is rewritten.
      await this.#level.compactRange(beyondTables, beyondTables);
    }
    // ... and refuses every write after a table that it could not write.
    await this.#syncLog();
  }

  async close(): Promise<void> {
    if (!this.#state.close()) return;
    try {
      await this.#level.close();
    } catch (cause) {
      throw engineError(cause, 'closing', this.#path);
    } finally {
      await this.#deletion?.stop();
      await this.#lock.release();
    }
  }
}

type Entry = readonly [Uint8Array, Uint8Array];

/** Divides entries among the ranges from `at` on. `next`: the first range that may have more entries. */
function divided(
  page: readonly Entry[],
  ranges: readonly KeyRange[],
  at: number,
): { readonly blocks: readonly EntryBlock[]; readonly next: number } {
  const blocks: EntryBlock[] = [];
  let position = 0;
  let next = at;
  for (; next < ranges.length; next++) {
    const { from, to } = ranges[next] as KeyRange;
    const begin = positionOf(page, from, position);
    position = positionOf(page, to, begin);
    if (position > begin) blocks.push({ at: next, entries: page.slice(begin, position) });
    if (position === page.length) break;
  }
  return { blocks, next };
}

/** The index of the first entry from `from` on whose key is not smaller. */
function positionOf(page: readonly Entry[], key: Uint8Array, from: number): number {
  let [low, high] = [from, page.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (compareBytes((page[middle] as Entry)[0], key) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The numbers of the log files. LevelDB numbers its files upwards. */
async function logNumbers(folder: string): Promise<readonly number[]> {
  const files = await readdir(folder, { withFileTypes: true });
  return files
    .filter((file) => file.isFile() && file.name.endsWith('.log'))
    .map(({ name }) => Number.parseInt(name, 10));
}
