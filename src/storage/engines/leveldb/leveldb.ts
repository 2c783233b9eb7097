/**
 * The LSM engine of data directories that releases before 0.4.0 created, until they are migrated: LevelDB through classic-level
 * (O'Neil et al. 1996; https://github.com/google/leveldb).
 */

import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import { compareBytes } from '../../../core/bytes.ts';
import { Semaphore } from '../../../env/async.ts';
import { directorySizeBytes, pathExists } from '../../data-directory/directories.ts';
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
  StaleReadRepair,
  StorageEngine,
} from '../../engine.ts';
import { defaultMemory, positionOf } from '../../engine.ts';
import { type LargeValueOptions, withLargeValues } from '../../value-files/large-value-engine.ts';
import { engineError, FailStop } from '../engine-failure.ts';
import { withBriefSnapshot } from './brief-snapshot.ts';
import { checkLevelDbFiles } from './leveldb-check.ts';
import { LevelDbIterator, sentinelKey } from './leveldb-iterator.ts';
import { completeRecovery } from './leveldb-recovery.ts';
import { applyRepair, planRepair } from './stale-read-repair.ts';

/** With the default of 2 MiB, a store of a few GiB would need thousands of open files. */
const tableFileBytes = 8 * 2 ** 20;

/** The number of entries to fetch per call. Batching amortizes the overhead of the call, which exceeds the cost of an entry. */
const entriesPerPage = 256;
/** A seek costs as much as reading this many entries. */
const entriesPerSeek = 16;
const noValue = new Uint8Array(0);

/** The limit on concurrent removals and compactions. Each occupies one of libuv's threads (four by default), which writes also need. */
const removalsMax = 2;

/**
 * The maximum number of compaction requests per flush. Retries are needed because LevelDB may not start a new log if the request is
 * queued behind two writes.
 */
const flushAttemptsMax = 50;

/** A dummy key that sorts after all real keys. Every flush deletes this key, so it may appear in a table's key range. */
const unusedKey = Uint8Array.of(0xff);
/** Sorts after `sentinelKey`, so no table contains it. */
const beyondTables = Uint8Array.of(...sentinelKey, 0xff);

const binary = { keyEncoding: 'view', valueEncoding: 'view' } as const;

type LevelDbOptions = Pick<
  EngineOptions,
  'path' | 'integrityCheck' | 'memory' | 'random' | 'timers' | 'diskStores'
>;

/**
 * Verifies and opens the LevelDB database in `path`/lsm, along with its value files. Throws EngineError. A directory that an
 * earlier release created never gets value files, so that a downgrade remains possible.
 */
export async function openLevelDbEngine(
  options: LevelDbOptions,
  large?: Omit<LargeValueOptions, 'folder'>,
): Promise<StorageEngine> {
  const folder = join(options.path, 'values');
  const engine = await openLevel(options, folder);
  try {
    if (!pathExists(folder)) return engine;
    const { timers, diskStores } = options;
    return await withLargeValues(engine, { folder, timers, diskStores, ...large });
  } catch (error) {
    await engine.close().catch(() => undefined);
    throw error;
  }
}

async function openLevel(options: LevelDbOptions, valueFolder: string): Promise<LevelDbEngine> {
  const { path, memory = defaultMemory, random, timers } = options;
  const chance = random?.fraction() ?? 0.5;
  const lock = await lockDirectory(path);
  let level: ClassicLevel<Uint8Array, Uint8Array> | undefined;
  try {
    const folder = join(path, 'lsm');
    // Create the value directory first. Otherwise, an interrupted first start would look like an earlier
    // release's data directory.
    if (!pathExists(folder)) makeDirectory(valueFolder);
    const files = await checkLevelDbFiles(folder, { tables: options.integrityCheck !== 'quick' });
    const rewrites = await planRepair(folder, files);
    // Remove LevelDB's old diagnostic log, which is rotated only at startup and can grow without limit.
    await rm(join(folder, 'LOG.old'), { force: true });
    const mark = await readDirectoryMark(path);
    level = new ClassicLevel<Uint8Array, Uint8Array>(folder, {
      ...binary,
      // Enable this option only for a new store. LevelDB treats any error in looking up CURRENT as a missing
      // store, and would then delete all tables.
      createIfMissing: files.isNew,
      // The size is randomized because flushing the buffer to a table delays writes. With equal sizes, all replicas of a key would
      // stall together and no quorum could respond.
      writeBufferSize: Math.round((0.5 + chance) * memory.writeBufferBytes),
      cacheSize: memory.blockCacheBytes,
      maxFileSize: tableFileBytes,
    });
    await level.open().catch((error: Error) => {
      // The library wraps every failure in a "not open" error, which would be reported as a closed store.
      throw error.cause ?? error;
    });
    await completeRecovery(level, files.logs);
    const repair = await applyRepair(level, rewrites);
    await level.put(sentinelKey, noValue);
    const deletion = timers === undefined ? undefined : new DeferredDeletion(folder, timers);
    return new LevelDbEngine(level, lock, path, { mark, tailDropped: files.tailDropped, repair, deletion });
  } catch (cause) {
    // Report the original error, not a follow-on error from closing or unlocking.
    await level?.close().catch(() => undefined);
    await lock.release().catch(() => undefined);
    throw engineError(cause, 'opening the store in', path);
  }
}

class LevelDbEngine implements StorageEngine {
  readonly kind = 'lsm';
  readonly library = 'leveldb';
  readonly mark: DirectoryMark;
  readonly tailDropped: boolean;
  readonly staleReadRepair: StaleReadRepair | undefined;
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
      readonly repair: StaleReadRepair | undefined;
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
    this.staleReadRepair = found.repair;
    this.#deletion = found.deletion;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    this.#state.check();
    try {
      return this.#level.getSync(key);
    } catch (cause) {
      throw this.#state.readError(cause);
    }
  }

  async write(operations: readonly EngineOperation[], options: { readonly sync: boolean }): Promise<void> {
    this.#state.check();
    try {
      // A chained batch uses a third less CPU in the binding than an array of operations.
      const batch = this.#level.batch();
      for (const operation of operations) {
        if (operation.kind === 'put') batch.put(operation.key, operation.value);
        else batch.del(operation.key);
      }
      await batch.write({ sync: options.sync });
    } catch (cause) {
      // Stop the engine. LevelDB would keep appending after the torn entry, but recovery stops at that entry.
      throw this.#state.fail(cause, 'writing to');
    }
  }

  /** LevelDB removes the keys on a worker thread, so the main thread stays free. */
  removeRange(range: Pick<KeyRange, 'from' | 'to'>): Promise<void> {
    return this.#removals.run(() => this.#clear(range));
  }

  async #clear({ from, to }: Pick<KeyRange, 'from' | 'to'>): Promise<void> {
    this.#state.check();
    try {
      await withBriefSnapshot(this.#level, (snapshot) => this.#level.clear({ gte: from, lt: to, snapshot }));
    } catch (cause) {
      throw this.#state.fail(cause, 'writing to');
    }
  }

  reclaim({ from, to }: Pick<KeyRange, 'from' | 'to'>): Promise<void> {
    return this.#removals.run(async () => {
      this.#state.check();
      try {
        await this.#level.compactRange(from, to);
        // LevelDB doesn't report a failed compaction, but it rejects the next write.
        await this.#syncLog();
      } catch (cause) {
        throw this.#state.fail(cause, 'compacting');
      }
    });
  }

  async *entries(range: KeyRange): AsyncIterable<Entry> {
    this.#state.check();
    const { limit = Number.POSITIVE_INFINITY, keysOnly = false } = range;
    const iterator = new LevelDbIterator(this.#level, range);
    try {
      for await (const page of iterator.checked(readPages(iterator, limit), entriesPerPage)) {
        for (const entry of page) {
          this.#state.check();
          yield keysOnly ? [entry[0], noValue] : entry;
        }
      }
      this.#state.check();
    } catch (cause) {
      throw this.#state.readError(cause);
    }
  }

  async *blocks(ranges: readonly KeyRange[], expected: number): AsyncIterable<readonly EntryBlock[]> {
    this.#state.check();
    const [first, last] = [ranges[0], ranges.at(-1)];
    if (first === undefined || last === undefined) return;
    const iterator = new LevelDbIterator(this.#level, { from: first.from, to: last.to });
    try {
      for await (const blocks of iterator.checked(readBlocks(iterator, ranges, expected), expected)) {
        this.#state.check();
        yield blocks;
      }
    } catch (cause) {
      throw this.#state.readError(cause);
    }
  }

  async sizeBytes(): Promise<number> {
    this.#state.check();
    return directorySizeBytes(this.#folder);
  }

  /**
   * Syncs the current log with a synced write. An older log may also hold unsynced writes, because LevelDB closes logs without
   * syncing them. If such a log still exists, this method forces the memtables into tables, which LevelDB does sync.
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

  /** Forces LevelDB to write its memtables to tables. */
  async #writeTables(): Promise<void> {
    const before = Math.max(...(await logNumbers(this.#folder)));
    // LevelDB doesn't report whether the compaction ran. However, LevelDB always starts a new log before it flushes the memtable,
    // so retry until a new log appears.
    for (let attempt = 1; Math.max(...(await logNumbers(this.#folder))) <= before; attempt++) {
      if (attempt > flushAttemptsMax)
        throw new Error('LevelDB could not start a new log (the disk is full or too many files are open)');
      // Every compaction flushes the memtables first. No table contains this key, so no table is rewritten.
      await this.#level.compactRange(beyondTables, beyondTables);
    }
    // If LevelDB failed to write the table, it rejects this write.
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

async function* readPages(iterator: LevelDbIterator, limit: number): AsyncIterable<readonly Entry[]> {
  for (let left = limit; left > 0; ) {
    const page = await iterator.nextPage(Math.min(entriesPerPage, left));
    if (page.length === 0) return;
    left -= page.length;
    yield page;
  }
}

/** Uses one iterator for all ranges. It either reads through the gap between two ranges or seeks past it, whichever is cheaper. */
async function* readBlocks(
  iterator: LevelDbIterator,
  ranges: readonly KeyRange[],
  expected: number,
): AsyncIterable<readonly EntryBlock[]> {
  let size = Math.min(entriesPerPage, expected);
  for (let at = 0; at < ranges.length; ) {
    const page = await iterator.nextPage(size);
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
}

/** Splits a page of entries by range, starting with `ranges[at]`. `next` is the first range that may have more entries. */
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

/** Returns the numbers of the log files. Newer files have higher numbers. */
async function logNumbers(folder: string): Promise<readonly number[]> {
  const files = await readdir(folder, { withFileTypes: true });
  return files
    .filter((file) => file.isFile() && file.name.endsWith('.log'))
    .map(({ name }) => Number.parseInt(name, 10));
}
