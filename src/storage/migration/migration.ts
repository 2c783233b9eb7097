/**
 * Migrates a closed store from LevelDB to RocksDB. It hashes the original, copies it, and hashes the reopened copy. The original is
 * read twice, so the comparison also detects a read that went wrong. Values are copied with their checksums, even corrupt ones.
 */

import { createHash } from 'node:crypto';
import { join } from 'node:path';
import type { RocksDatabase } from '@harperfast/rocksdb-js';
import { defaultReserveBytes } from '../../core/disk-reserve.ts';
import { directorySizeBytes, syncTree } from '../data-directory/directories.ts';
import type { MeasureSpace } from '../data-directory/disk-space.ts';
import type { EngineMemory, EngineOperation, KeyRange, StorageEngine } from '../engine.ts';
import { openLevelDbEngine } from '../engines/leveldb/leveldb.ts';
import { loadRocksDb } from '../engines/load-rocksdb.ts';
import { isLargeValue } from '../engines/rocksdb/large-values.ts';
import { commitStagedCopy, finishSwitch, stagingPathOf, usesRocksDb } from './library-switch.ts';

export interface MigrationProgress {
  readonly step: 'reading' | 'copying' | 'verifying';
  /** The number of entries that this step has processed. */
  readonly entries: number;
  /** The total is unknown until the first step ends. */
  readonly entriesTotal: number | undefined;
}

export interface MigrationOptions {
  readonly path: string;
  readonly memory?: EngineMemory | undefined;
  readonly measureSpace: MeasureSpace;
  /** See `storage.reserve_bytes`. */
  readonly reserveBytes?: number | undefined;
  /** The number of stores that share the disk, 1 by default. They migrate at the same time. */
  readonly diskStores?: number;
  /** Called at the start of each step, and after each batch. */
  readonly onProgress: (progress: MigrationProgress) => void;
  readonly signal?: AbortSignal | undefined;
}

export type MigrationOutcome =
  | { readonly kind: 'migrated'; readonly entries: number }
  /** The copy was discarded, and the directory still uses LevelDB. */
  | { readonly kind: 'failed'; readonly error: Error };

interface Summary {
  readonly entries: number;
  readonly digest: string;
  /** The uncompressed bytes that belong in tables. */
  readonly tableBytes: number;
  readonly valueFileBytes: number;
}

type Put = Extract<EngineOperation, { kind: 'put' }>;

/** The keys from 0xff on belong to the LevelDB engine itself. */
const allKeys: KeyRange = { from: new Uint8Array(0), to: Uint8Array.of(0xff) };
const batchBytes = 256 * 1024;
/** Allows for indexes, filters and differences in compression. */
const tableGrowth = 1.25;

/**
 * Rejects with EngineError if the original is corrupt, or if the disk fails during the switch. The store must have been opened and
 * closed just before, because the copy doesn't report the original's `tailDropped` or `staleReadRepair`.
 */
export async function migrateToRocksDb(options: MigrationOptions): Promise<MigrationOutcome> {
  const { path, memory } = options;
  // LevelDB doesn't verify what it reads, and the copy would give a corrupt key a valid checksum.
  const original = await openLevelDbEngine({ path, memory, integrityCheck: 'full' });
  try {
    const entries = await stageCopy(original, options);
    await commitStagedCopy(path);
    return { kind: 'migrated', entries };
  } catch (error) {
    if (usesRocksDb(path)) throw error;
    return { kind: 'failed', error: error as Error };
  } finally {
    await original.close();
    await finishSwitch(path);
  }
}

/** Creates a durable and verified copy, and returns the number of its entries. */
async function stageCopy(original: StorageEngine, options: MigrationOptions): Promise<number> {
  const expected = await withCopy(options, async (copy) => {
    const summary = await summarize(batchesOf(original, 'reading', options));
    await requireSpace(summary, options);
    for await (const batch of batchesOf(original, 'copying', options, summary.entries))
      await copy.write(batch, { sync: false });
    await copy.flush();
    return summary;
  });
  const { entries, digest } = expected;
  const found = await withCopy(options, (copy) => summarize(batchesOf(copy, 'verifying', options, entries)));
  if (found.digest !== digest)
    throw new Error(
      'the copy differs from the original. Check the disk (dmesg, smartctl), then restart the node',
    );
  await syncTree(join(stagingPathOf(options.path), 'rocksdb'));
  return entries;
}

async function withCopy(
  { path, memory }: MigrationOptions,
  use: (copy: StorageEngine) => Promise<Summary>,
): Promise<Summary> {
  const library = await loadRocksDb();
  if (library.kind === 'unavailable') throw library.error;
  const copy = await library.open({ path: stagingPathOf(path), memory, integrityCheck: 'quick' });
  // A database that can't flush stays open when it is closed, and holds its disk space until a handle destroys it.
  let handle: RocksDatabase | undefined;
  try {
    handle = (await import('@harperfast/rocksdb-js')).RocksDatabase.open(
      join(stagingPathOf(path), 'rocksdb'),
    );
    handle.close();
    const summary = await use(copy);
    await copy.close();
    return summary;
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
  onProgress({ step, entries, entriesTotal });
  for await (const [key, value] of engine.entries(allKeys)) {
    signal?.throwIfAborted();
    batch.push({ kind: 'put', key, value });
    entries++;
    bytes += key.length + value.length;
    if (bytes < batchBytes) continue;
    yield batch;
    onProgress({ step, entries, entriesTotal });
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
async function requireSpace(summary: Summary, options: MigrationOptions): Promise<void> {
  const space = await options.measureSpace();
  if (space === undefined) return;
  const tableBytes = Math.min(summary.tableBytes, await directorySizeBytes(join(options.path, 'lsm')));
  const {
    diskStores = 1,
    reserveBytes = defaultReserveBytes(space.size, diskStores, summary.valueFileBytes),
  } = options;
  const neededBytes = diskStores * (tableGrowth * tableBytes + summary.valueFileBytes) + reserveBytes;
  if (space.free >= neededBytes) return;
  const subject =
    diskStores === 1 ? 'the copy needs' : `the copies of the ${diskStores} stores on this disk need`;
  throw new Error(
    `${subject} ${Math.ceil(neededBytes / 2 ** 20)} MiB of free disk space including storage.reserve_bytes, but only ` +
      `${Math.floor(space.free / 2 ** 20)} MiB is free. Enlarge the disk or delete data, then restart the node`,
  );
}
