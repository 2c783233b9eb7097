/**
 * The `lsm` engine: RocksDB (Dong et al., ACM TOS 2021) through @harperfast/rocksdb-js. Gets run on the main
 * thread, and batches and iterators run on the storage thread. Small synced batches go through front-log.ts first. ADR 30
 * lists what this engine adds to the binding.
 */

import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { BackgroundError, RocksDatabase } from '@harperfast/rocksdb-js';
import { planStorageDescriptors } from '../../../config/descriptor-budget.ts';
import { copyBytes } from '../../../core/byte-slab.ts';
import { Semaphore } from '../../../env/async.ts';
import { descriptorLimit } from '../../../env/descriptor-limit.ts';
import { systemEnv } from '../../../env/system-env.ts';
import { directorySizeBytes, syncDirectory } from '../../data-directory/directories.ts';
import { type DirectoryLock, lockDirectory } from '../../data-directory/directory-lock.ts';
import { readDirectoryMark } from '../../data-directory/directory-marker.ts';
import { makeDirectory } from '../../data-directory/make-directory.ts';
import {
  type DirectoryMark,
  defaultMemory,
  type EngineError,
  type EngineOperation,
  type EngineOptions,
  type EntryBlock,
  type KeyRange,
  type StorageEngine,
  type TableCompaction,
  type WriteOptions,
} from '../../engine.ts';
import { measureShare } from '../../shared-disk.ts';
import { type LargeValueOptions, withLargeValues } from '../../value-files/large-value-engine.ts';
import { FailStop } from '../engine-failure.ts';
import { BatchedReads, pooledCompaction } from '../pooled-read.ts';
import { FrontLog } from './front-log.ts';
import { blobBytesMin, isLargeValue } from './large-values.ts';
import { DiskLogFile } from './log-file.ts';
import { pageBytes } from './log-pages.ts';
import { ManifestRenewal } from './manifest-renewal.ts';
import { FieldReader } from './packed-fields.ts';
import { rocksError } from './rocks-error.ts';
import { boundOf, type DatabaseSettings, isInMemory, openDatabase } from './rocksdb-binding.ts';
import { checkRocksFiles } from './rocksdb-check.ts';
import { frontLogName, logFormat } from './rocksdb-files.ts';
import { StepwiseCompaction } from './stepwise-compaction.ts';
import { type CursorAction, type Page, StorageThread } from './storage-thread.ts';
import { FrontRecorder } from './sync-record.ts';
import { SyncedReads } from './synced-reads.ts';
import { TableScrubber } from './table-scrubber.ts';

type RocksOptions = Omit<EngineOptions, 'kind'>;
type Entry = readonly [Uint8Array, Uint8Array];

/** RocksDB allocates the disk space of a whole write buffer for each log, so a tiny disk needs a small buffer. */
const writeBufferDiskShareMax = 1 / 64;
const firstPageEntries = 256;

/** Verifies and opens the RocksDB database in `path`/rocksdb, along with its value files. Throws EngineError. */
export async function openRocksEngine(
  options: RocksOptions,
  large?: Pick<LargeValueOptions, 'valueBytesMin' | 'fileBytesMax'>,
  manifestBytesMin?: number,
): Promise<StorageEngine> {
  const folder = join(options.path, 'rocksdb');
  const valueFolder = join(folder, 'values');
  const lock = await lockDirectory(options.path);
  let thread: StorageThread | undefined;
  let rocks: RocksEngine | undefined;
  try {
    makeDirectory(valueFolder);
    await syncDirectory(options.path);
    const { tailDropped, isRolledBack } = await checkRocksFiles(folder, options);
    const mark = await readDirectoryMark(options.path);
    const settings = await settingsOf(folder, options);
    thread = await StorageThread.start(settings);
    const database = openDatabase(settings);
    rocks = new RocksEngine({ database, thread, lock, folder, mark, tailDropped });
    await rocks.recover(isRolledBack);
    if (options.timers !== undefined) rocks.enableStepwiseCompaction(options.timers, options.diskStores);
    if (options.timers !== undefined) rocks.renewManifests(options.timers, manifestBytesMin);
    if (options.integrityCheck !== 'quick') rocks.scrub(options.timers);
    return await withLargeValues(rocks, {
      folder: valueFolder,
      valueBytesMin: blobBytesMin,
      isLarge: isLargeValue,
      timers: options.timers,
      diskStores: options.diskStores,
      ...large,
    });
  } catch (cause) {
    // Report the original error, not a follow-on error from closing or unlocking.
    await (rocks?.close() ?? thread?.stop())?.catch(() => undefined);
    if (rocks === undefined) await lock.release().catch(() => undefined);
    throw rocksError(cause, 'opening the store in', folder);
  }
}

async function settingsOf(
  folder: string,
  { memory = defaultMemory, random, diskStores }: RocksOptions,
): Promise<DatabaseSettings> {
  const diskBytes = (await measureShare(folder, diskStores))?.size ?? Number.POSITIVE_INFINITY;
  const averageBytes = Math.min(memory.writeBufferBytes, diskBytes * writeBufferDiskShareMax);
  return {
    folder,
    blockCacheBytes: memory.blockCacheBytes,
    // The size is randomized, so that the replicas of a key don't flush and compact at the same time.
    writeBufferBytes: Math.round((0.5 + (random?.fraction() ?? 0.5)) * averageBytes),
    openTablesMax: planStorageDescriptors(descriptorLimit()).tables,
  };
}

interface RocksParts {
  readonly database: RocksDatabase;
  readonly thread: StorageThread;
  readonly lock: DirectoryLock;
  readonly folder: string;
  readonly mark: DirectoryMark;
  readonly tailDropped: boolean;
}

class RocksEngine implements StorageEngine {
  readonly kind = 'lsm';
  readonly mark: DirectoryMark;
  tailDropped: boolean;
  readonly #log: FrontLog;
  readonly #recorder: FrontRecorder;
  readonly #database: RocksDatabase;
  readonly #reads: SyncedReads;
  readonly #thread: StorageThread;
  readonly #lock: DirectoryLock;
  readonly #folder: string;
  readonly #state: FailStop;
  readonly #writes = new Semaphore(1);
  readonly #compactions = new Semaphore(1);
  readonly #prefetches = new BatchedReads(async (keys) => await this.#database.getManyBinary(keys));
  readonly #failure = Promise.withResolvers<EngineError>();
  compaction: TableCompaction | undefined;
  #scrubber: TableScrubber | undefined;
  #renewal: ManifestRenewal | undefined;
  #cursors = 0;

  constructor(parts: RocksParts) {
    this.mark = parts.mark;
    this.tailDropped = parts.tailDropped;
    this.#database = parts.database;
    this.#reads = new SyncedReads(parts.database);
    this.#thread = parts.thread;
    this.#lock = parts.lock;
    this.#folder = parts.folder;
    this.#state = new FailStop(parts.folder);
    const { timers, random } = systemEnv();
    const onWriteError = (cause: unknown): void => void this.#fail(cause, 'writing to');
    this.#recorder = new FrontRecorder(parts.folder, {
      timers,
      position: () => this.#log.end,
      onError: onWriteError,
    });
    this.#log = new FrontLog(
      {
        file: new DiskLogFile(join(parts.folder, frontLogName)),
        database: {
          get: (key) => {
            const value = this.#reads.get(key);
            return value === undefined ? undefined : copyBytes(value);
          },
          write: (operations, sync, isRecorded) => this.#commit(operations, sync, isRecorded),
          apply: async (packed, sync) => {
            this.#reads.releaseSnapshot();
            await this.#thread.apply(packed, sync);
          },
        },
        onError: onWriteError,
        onAppended: this.#recorder.moved,
      },
      { ...logFormat, streakMin: 8, firstPage: logFormat.slots + (random.id53() % 2 ** 46) },
    );
    this.#watchErrors();
    void parts.thread.ended.then(onWriteError);
  }

  /** After a failed flush, RocksDB keeps a stalled write waiting instead of failing it. */
  #watchErrors(): void {
    const onError = (error: BackgroundError | null): void => {
      if (error?.writesDisabled === true) this.#fail(error, 'writing to');
    };
    this.#database.on('error', onError);
    onError(this.#database.getLastError());
  }

  get failed(): Promise<EngineError> {
    return this.#failure.promise;
  }

  async recover(acceptsLoss: boolean): Promise<void> {
    if ((await this.#log.recover(acceptsLoss)).tailDropped) this.tailDropped = true;
  }

  /** Verifies the tables in the background. From now on, any corrupt block stops the engine. */
  scrub(timers: RocksOptions['timers']): void {
    this.#scrubber = new TableScrubber(this.#thread);
    if (timers !== undefined) this.#scrubber.start(timers, (cause) => this.#fail(cause, 'verifying'));
  }

  get(key: Uint8Array): Uint8Array | undefined {
    this.#state.check();
    try {
      return this.#log.get(key);
    } catch (cause) {
      throw this.#readError(cause);
    }
  }

  prefetch(key: Uint8Array): Promise<void> | undefined {
    try {
      if (isInMemory(this.#database, key)) return undefined;
    } catch {
      // The get that follows reports the error.
      return undefined;
    }
    return this.#prefetches.add(key);
  }

  async write(operations: readonly EngineOperation[], { sync, isRecorded }: WriteOptions): Promise<void> {
    this.#state.check();
    try {
      await this.#log.write(operations, sync, isRecorded);
    } catch (cause) {
      throw this.#fail(cause, 'writing to');
    }
  }

  #commit(operations: readonly EngineOperation[], sync: boolean, isRecorded = false): Promise<void> {
    return this.#writes.run(async () => {
      if (sync) this.#reads.hide(operations);
      await this.#thread.write(operations, sync, isRecorded);
      if (sync) this.#recorder.moved();
      this.#reads.show(operations);
    });
  }

  /** The binding has no range deletion, so the storage thread deletes each key. */
  async removeRange({ from, to }: Pick<KeyRange, 'from' | 'to'>): Promise<void> {
    this.#state.check();
    let removed = 0;
    try {
      await this.#log.whileDetached(async () => {
        for await (const { count } of this.#cursor('remove', [{ from, to, keysOnly: true }]))
          removed += count;
      });
    } catch (cause) {
      throw this.#fail(cause, 'writing to');
    }
    // Gets may be reading a snapshot that still has the keys.
    if (removed > 0) await this.#releaseSnapshot();
  }

  reclaim({ from, to }: Pick<KeyRange, 'from' | 'to'>): Promise<void> {
    return this.#compact(() =>
      this.#database.compact({ start: boundOf(from), end: boundOf(to), bottommost: true }),
    );
  }

  enableStepwiseCompaction(
    timers: NonNullable<RocksOptions['timers']>,
    diskStores: number | undefined,
  ): void {
    const database = this.#database;
    const pooled = (run: () => Promise<void>): Promise<void> => pooledCompaction(() => this.#compact(run));
    this.compaction = new StepwiseCompaction({
      database,
      engine: this,
      timers,
      measure: () => measureShare(this.#folder, diskStores),
      countTableFiles: async () =>
        (await readdir(this.#folder)).filter((name) => name.endsWith('.sst')).length,
      flush: () => pooled(() => database.flush({ allowWriteStall: true })),
      compactAt: (key) => pooled(() => database.compact({ start: key, end: key })),
      releaseSnapshot: () => this.#releaseSnapshot(),
    });
  }

  renewManifests(timers: NonNullable<RocksOptions['timers']>, bytesMin: number | undefined): void {
    const onError = (cause: unknown): void => void this.#fail(cause, 'reopening');
    const reopen = (isQuiet: () => boolean): Promise<boolean> => this.#reopen(isQuiet);
    this.#renewal = new ManifestRenewal(
      { folder: this.#folder, database: this.#database, reopen, onError },
      bytesMin,
    );
    this.#renewal.start(timers);
  }

  async #reopen(isQuiet: () => boolean): Promise<boolean> {
    const database = this.#database;
    let isReopened = false;
    const reopen = async (): Promise<void> => {
      await database.flush({ allowWriteStall: true });
      await this.#releaseSnapshot();
      if (this.#cursors > 0 || !this.#prefetches.isIdle || !isQuiet()) return;
      database.close();
      await this.#thread.reopen(() => {
        database.open();
        this.#watchErrors();
      });
      isReopened = true;
    };
    if (this.#cursors > 0) return false;
    await pooledCompaction(() =>
      this.#compact(async () => {
        // Writes continue during this flush, so they wait only for a small one.
        await database.flush({ allowWriteStall: true });
        await this.#log.alone(reopen);
      }),
    );
    return isReopened;
  }

  #compact(run: () => Promise<void>): Promise<void> {
    const compact = async (): Promise<void> => {
      this.#state.check();
      try {
        await this.#log.erase();
        await this.#releaseSnapshot();
        this.#state.check();
        await run();
      } catch (cause) {
        throw this.#readError(cause, 'compacting');
      }
    };
    return this.#compactions.run(() => this.#scrubber?.whilePaused(compact) ?? compact());
  }

  async *entries(range: KeyRange): AsyncIterable<Entry> {
    for await (const { fields } of this.#pages([range], firstPageEntries)) {
      for (const reader = new FieldReader(fields); !reader.atEnd; ) {
        yield [reader.take(), reader.take()];
        this.#state.check();
      }
    }
  }

  async *blocks(ranges: readonly KeyRange[], expected: number): AsyncIterable<readonly EntryBlock[]> {
    for await (const page of this.#pages(ranges, expected)) if (page.count > 0) yield blocksOf(page);
  }

  async *#pages(ranges: readonly KeyRange[], expected: number): AsyncIterable<Page> {
    this.#state.check();
    try {
      yield* this.#cursor('read', ranges, expected);
    } catch (cause) {
      throw this.#readError(cause);
    }
  }

  async *#cursor(action: CursorAction, ranges: readonly KeyRange[], expected?: number): AsyncIterable<Page> {
    const pages = this.#thread.pages(action, ranges, expected);
    this.#cursors++;
    try {
      let next = await this.#log.withSnapshot(ranges, () => pages.next());
      for (; next.done !== true; next = await pages.next()) {
        this.#state.check();
        yield next.value;
      }
    } finally {
      await pages.return();
      this.#cursors--;
    }
  }

  indexBytes(): number {
    if (!this.#database.isOpen()) return 0;
    return this.#database.getDBIntProperty('rocksdb.estimate-table-readers-mem') ?? 0;
  }

  async sizeBytes(): Promise<number> {
    this.#state.check();
    // The front log has a fixed size, which says nothing about the data.
    return Math.max(0, (await directorySizeBytes(this.#folder)) - logFormat.slots * pageBytes);
  }

  flush(): Promise<void> {
    return this.write([], { sync: true });
  }

  async close(): Promise<void> {
    if (!this.#state.close()) return;
    this.#scrubber?.stop();
    this.#renewal?.stop();
    try {
      try {
        await this.#log.close();
      } finally {
        try {
          await this.#recorder.close();
        } finally {
          await this.#closeDatabase();
        }
      }
    } catch (cause) {
      throw rocksError(cause, 'closing', this.#folder);
    } finally {
      await this.#lock.release();
    }
  }

  async #closeDatabase(): Promise<void> {
    await this.#releaseSnapshot();
    // Closing blocks until the handle's asynchronous calls end. On a hung disk, the main thread would then ignore signals and timers.
    await this.#compactions.run(() => this.#prefetches.idle());
    try {
      this.#database.close();
    } finally {
      // Closing the last handle writes a table, so the storage thread closes its handle last.
      await this.#thread.stop();
    }
  }

  /** Waits for the batch in flight, and then releases the read snapshot. */
  #releaseSnapshot(): Promise<void> {
    return this.#writes.run(async () => this.#reads.releaseSnapshot());
  }

  /** A corrupt block can't be repaired, because its keys are unknown. Only with the `quick` check does the engine keep running. */
  #readError(cause: unknown, doing = 'reading from'): EngineError {
    this.#state.check();
    const error = rocksError(cause, doing, this.#folder);
    return error.code === 'damaged' && this.#scrubber !== undefined ? this.#fail(error, doing) : error;
  }

  #fail(cause: unknown, doing: string): EngineError {
    const error = this.#state.fail(rocksError(cause, doing, this.#folder), doing);
    // Work that a clean shutdown interrupts must not keep the log from detaching.
    if (error.code === 'closed') return error;
    this.#log.stop(error);
    this.#failure.resolve(error);
    return error;
  }
}

function blocksOf({ fields, ranges }: Page): readonly EntryBlock[] {
  const blocks: { readonly at: number; readonly entries: Entry[] }[] = [];
  const reader = new FieldReader(fields);
  for (const at of ranges) {
    if (blocks.at(-1)?.at !== at) blocks.push({ at, entries: [] });
    blocks.at(-1)?.entries.push([reader.take(), reader.take()]);
  }
  return blocks;
}
