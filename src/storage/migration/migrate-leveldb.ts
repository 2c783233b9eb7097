/**
 * Migrates a data directory from LevelDB to RocksDB. It hashes the original, copies it, and hashes the reopened copy. The original is
 * read twice, so the comparison also detects a read that went wrong. Values are copied with their checksums, even corrupt ones. The
 * original is only read, until one rename replaces it with the fully migrated copy.
 */

import { createHash } from 'node:crypto';
import { join } from 'node:path';
import type { RocksDatabase } from '@harperfast/rocksdb-js';
import { defaultReserveBytes } from '../../core/disk-reserve.ts';
import { syncTree } from '../data-directory/directories.ts';
import { type MeasureSpace, measureSpace } from '../data-directory/disk-space.ts';
import {
  EngineError,
  type EngineMemory,
  type EngineOperation,
  type KeyRange,
  type StorageEngine,
} from '../engine.ts';
import { engineError } from '../engines/engine-failure.ts';
import { loadRocksDb } from '../engines/load-rocksdb.ts';
import { isLargeValue } from '../engines/rocksdb/large-values.ts';
import { commitStagedCopy, finishSwitch, stagingPathOf, usesLevelDb, usesRocksDb } from './library-switch.ts';
import { checkStore, type MigrationOptions, type MigrationProgress, migrateStore } from './migrate-store.ts';
import { raisedEpochFloor } from './raw-identity.ts';

export interface LevelDbMigrationOptions extends MigrationOptions {
  readonly memory?: EngineMemory | undefined;
  /** By default, the disk of `path` is measured. */
  readonly measureSpace?: MeasureSpace;
  /** See `storage.reserve_bytes`. */
  readonly reserveBytes?: number | undefined;
  /** The number of stores that share the disk, 1 by default. They migrate at the same time. */
  readonly diskStores?: number;
}

export interface LevelDbMigration {
  readonly entries: number;
  /** See `StorageEngine.tailDropped`. */
  readonly tailDropped: boolean;
  /** True if the release that last used the store could read overwritten values, in which case replicas may have diverged. */
  readonly mayHaveHadStaleReads: boolean;
}

interface Summary {
  readonly entries: number;
  readonly digest: string;
  /** The uncompressed bytes that belong in tables. */
  readonly tableBytes: number;
  readonly valueFileBytes: number;
}

type Put = Extract<EngineOperation, { kind: 'put' }>;

/** The keys from 0xff on belonged to the LevelDB engine itself. */
const allKeys: KeyRange = { from: new Uint8Array(0), to: Uint8Array.of(0xff) };
const treePrefix = 0x04;
const batchBytes = 256 * 1024;
/** Allows for indexes, filters and differences in compression. */
const tableGrowth = 1.25;

/**
 * Returns `undefined` if the directory doesn't use LevelDB. Rejects like `migrateStore`. The directory is then unchanged, unless the
 * disk failed after the rename, in which case the next start completes the switch.
 */
export async function migrateLevelDb(
  options: LevelDbMigrationOptions,
): Promise<LevelDbMigration | undefined> {
  const { path, signal } = options;
  await finishSwitch(path);
  if (!usesLevelDb(path)) return undefined;
  const original = await (await import('./leveldb/leveldb-source.ts')).openLevelDbSource(path);
  if (original === undefined) return undefined;
  try {
    await checkStore(original, options);
    try {
      const mayHaveHadStaleReads = await original.mayHaveHadStaleReads();
      const entries = await stageCopy(original, options);
      await commitStagedCopy(path);
      return { entries, tailDropped: original.tailDropped, mayHaveHadStaleReads };
    } catch (cause) {
      signal?.throwIfAborted();
      const error = engineError(cause, 'copying the store in', path);
      if (usesRocksDb(path)) throw error;
      const message = `${path} must be migrated from LevelDB to RocksDB, but the copy failed. The data was not modified: ${error.message}`;
      throw new EngineError(error.code, message, { cause });
    }
  } finally {
    await original.close();
    await finishSwitch(path);
  }
}

/** Creates a durable, verified and migrated copy, and returns the number of its entries. */
async function stageCopy(original: StorageEngine, options: LevelDbMigrationOptions): Promise<number> {
  const { entries, digest } = await withCopy(options, async (copy) => {
    const summary = await summarize(batchesOf(original, 'reading', options));
    await requireSpace(summary, await original.sizeBytes(), options);
    for await (const batch of batchesOf(original, 'copying', options, summary.entries))
      await copy.write(batch, { sync: false });
    await copy.flush();
    return summary;
  });
  await withCopy(options, async (copy) => {
    const found = await summarize(batchesOf(copy, 'verifying', options, entries));
    if (found.digest !== digest) throw new Error('the copy differs from the original');
    // After a stale read or a dropped log tail, a record may lack dots that this store has issued.
    await copy.write(raisedEpochFloor(copy), { sync: true });
    await migrateStore(copy, options);
  });
  await syncTree(join(stagingPathOf(options.path), 'rocksdb'));
  return entries;
}

async function withCopy<Result>(
  { path, memory }: LevelDbMigrationOptions,
  use: (copy: StorageEngine) => Promise<Result>,
): Promise<Result> {
  const openRocksEngine = await loadRocksDb();
  const copy = await openRocksEngine({ path: stagingPathOf(path), memory, integrityCheck: 'quick' });
  // A database that can't flush stays open when it is closed, and holds its disk space until a handle destroys it.
  let handle: RocksDatabase | undefined;
  try {
    handle = (await import('@harperfast/rocksdb-js')).RocksDatabase.open(
      join(stagingPathOf(path), 'rocksdb'),
    );
    handle.close();
    const result = await use(copy);
    await copy.close();
    return result;
  } catch (error) {
    // Report the original error, not a follow-on error from closing.
    await copy.close().catch(() => undefined);
    try {
      handle?.destroy();
    } catch {
      // The caller deletes the folder.
    }
    throw error;
  }
}

async function* batchesOf(
  engine: StorageEngine,
  step: MigrationProgress['step'],
  { onProgress, signal }: MigrationOptions,
  entriesTotal?: number,
): AsyncIterable<readonly Put[]> {
  let batch: Put[] = [];
  let [entries, bytes] = [0, 0];
  onProgress?.({ step, entries, entriesTotal });
  for await (const [key, value] of engine.entries(allKeys)) {
    signal?.throwIfAborted();
    // The node rebuilds its Merkle trees, because a stale read may have left a wrong hash in them.
    if (key[0] === treePrefix) continue;
    batch.push({ kind: 'put', key, value });
    entries++;
    bytes += key.length + value.length;
    if (bytes < batchBytes) continue;
    yield batch;
    onProgress?.({ step, entries, entriesTotal });
    [batch, bytes] = [[], 0];
  }
  yield batch;
}

async function summarize(batches: AsyncIterable<readonly Put[]>): Promise<Summary> {
  const hash = createHash('sha256');
  const sizes = { entries: 0, tableBytes: 0, valueFileBytes: 0 };
  for await (const batch of batches) {
    for (const { key, value } of batch) {
      hash.update(`${key.length},${value.length},`).update(key).update(value);
      sizes[isLargeValue(key, value) ? 'valueFileBytes' : 'tableBytes'] += key.length + value.length;
    }
    sizes.entries += batch.length;
  }
  return { ...sizes, digest: hash.digest('hex') };
}

/** The copy can be much larger than the original, because values that move from tables to value files are no longer compressed. */
async function requireSpace(
  summary: Summary,
  originalBytes: number,
  options: LevelDbMigrationOptions,
): Promise<void> {
  const space = await (options.measureSpace?.() ?? measureSpace(options.path));
  if (space === undefined) return;
  const tableBytes = Math.min(summary.tableBytes, originalBytes);
  const {
    diskStores = 1,
    reserveBytes = defaultReserveBytes(space.size, diskStores, summary.valueFileBytes),
  } = options;
  const neededBytes = diskStores * (tableGrowth * tableBytes + summary.valueFileBytes) + reserveBytes;
  if (space.free >= neededBytes) return;
  const subject =
    diskStores === 1 ? 'the copy needs' : `the copies of the ${diskStores} stores on this disk need`;
  throw new EngineError(
    'disk-full',
    `${subject} ${Math.ceil(neededBytes / 2 ** 20)} MiB of free disk space including storage.reserve_bytes, but only ` +
      `${Math.floor(space.free / 2 ** 20)} MiB is free. Enlarge the disk or free up space, then restart the node. Alternatively, ` +
      'start it with release 0.8.0, which can keep using LevelDB, and replace it with a new node',
  );
}
