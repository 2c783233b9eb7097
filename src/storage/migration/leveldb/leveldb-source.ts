/**
 * Reads a data directory that uses LevelDB, as every `lsm` directory of releases up to 0.3.0 does, by merging its tables and logs.
 *
 * It doesn't use the library, for three reasons. LevelDB changes a database when it opens it, it skips data that it can't read, and
 * it can return an overwritten or deleted value (google/leveldb#320). The merge always finds the newest version of a key.
 */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { assert } from '../../../core/assert.ts';
import { compareBytes, equalBytes, mapKeyOf } from '../../../core/bytes.ts';
import { valueFileBytesMax } from '../../../core/disk-reserve.ts';
import { directorySizeBytes, pathExists } from '../../data-directory/directories.ts';
import { type DirectoryLock, lockDirectory } from '../../data-directory/directory-lock.ts';
import { EngineError, type KeyRange, type StorageEngine } from '../../engine.ts';
import { engineError } from '../../engines/engine-failure.ts';
import { compareVersions, type TableEntry } from '../../engines/rocksdb/key-versions.ts';
import type { LiveTable } from '../../engines/rocksdb/manifest.ts';
import { ValueFiles } from '../../value-files/value-files.ts';
import { placeIn } from '../../value-files/value-place.ts';
import { usesLevelDb } from '../library-switch.ts';
import { type LevelDbFiles, readLevelDbFiles, readTable } from './leveldb-files.ts';

type Entry = readonly [Uint8Array, Uint8Array];

const identityKeys = { from: Uint8Array.of(0x00), to: Uint8Array.of(0x01) };

/** Locks and opens the directory. Returns `undefined` if it doesn't use LevelDB. Rejects with EngineError. */
export async function openLevelDbSource(path: string): Promise<LevelDbSource | undefined> {
  const lock = await lockDirectory(path);
  let source: LevelDbSource | undefined;
  try {
    // Another process may have migrated the directory just before this one took the lock.
    if (!usesLevelDb(path)) return await lock.release().then(() => undefined);
    const files = await readLevelDbFiles(join(path, 'lsm'));
    const folder = join(path, 'values');
    const values = pathExists(folder) ? await ValueFiles.open(folder, valueFileBytesMax) : undefined;
    source = new LevelDbSource(join(path, 'lsm'), files, values, lock);
    await source.loadIdentity();
    return source;
  } catch (cause) {
    // Report the original error, not a follow-on error from closing or unlocking.
    await (source?.close() ?? lock.release()).catch(() => undefined);
    throw engineError(cause, 'opening the store in', path);
  }
}

/** A read-only engine. It gets only identity entries, and iterates only forward, always from the start of its files. */
export class LevelDbSource implements StorageEngine {
  readonly kind = 'lsm';
  readonly isReadOnly = true;
  readonly tailDropped: boolean;
  readonly #folder: string;
  readonly #files: LevelDbFiles;
  readonly #values: ValueFiles | undefined;
  readonly #lock: DirectoryLock;
  readonly #identity = new Map<string, Uint8Array>();

  /** Use `openLevelDbSource`. */
  constructor(folder: string, files: LevelDbFiles, values: ValueFiles | undefined, lock: DirectoryLock) {
    this.tailDropped = files.tailDropped;
    this.#folder = folder;
    this.#files = files;
    this.#values = values;
    this.#lock = lock;
  }

  async loadIdentity(): Promise<void> {
    for await (const [key, value] of this.entries(identityKeys))
      this.#identity.set(mapKeyOf(key), Uint8Array.from(value));
  }

  /**
   * Returns true if a release up to 0.3.0 has opened the database last. Later releases avoid stale reads, and copy `CURRENT`, which
   * LevelDB changes whenever it opens a database.
   */
  async mayHaveHadStaleReads(): Promise<boolean> {
    const [current, copy] = [join(this.#folder, 'CURRENT'), join(this.#folder, 'REPAIRED')];
    if (this.#files.tables.length === 0) return false;
    return !pathExists(copy) || !equalBytes(await readFile(copy), await readFile(current));
  }

  get(key: Uint8Array): Uint8Array | undefined {
    assert(key[0] === 0x00, 'only identity entries are loaded');
    return this.#identity.get(mapKeyOf(key))?.slice();
  }

  async *entries({ from, to, limit = Number.POSITIVE_INFINITY, reverse }: KeyRange): AsyncIterable<Entry> {
    assert(reverse !== true, 'tables are merged in ascending order');
    try {
      const runs = sortedRuns(this.#files.tables).map((tables) => new Run(this.#folder, tables));
      for (const run of runs) await run.openNextTable();
      runs.push(new Run(this.#folder, [], this.#files.logged.values()));
      let previous: Uint8Array | undefined;
      for (let left = limit, run = nextRun(runs); left > 0 && run?.head; run = nextRun(runs)) {
        const { key, value } = run.head;
        if (compareBytes(key, to) >= 0) return;
        const isNewest = previous === undefined || !equalBytes(key, previous);
        previous = key;
        if (isNewest && value !== undefined && compareBytes(key, from) >= 0) {
          left--;
          yield [key, this.#resolved(key, value)];
        }
        if (!run.advance()) await run.openNextTable();
      }
    } catch (cause) {
      throw engineError(cause, 'reading from', this.#folder);
    }
  }

  #resolved(key: Uint8Array, value: Uint8Array): Uint8Array {
    const place = placeIn(key, value);
    return (place && this.#values?.read(place)) ?? value;
  }

  write(): Promise<void> {
    return Promise.reject(new EngineError('closed', `${this.#folder} is read-only until it is migrated`));
  }

  sizeBytes(): Promise<number> {
    return directorySizeBytes(this.#folder);
  }

  flush(): Promise<void> {
    return Promise.resolve();
  }

  async close(): Promise<void> {
    try {
      await this.#values?.close();
    } finally {
      await this.#lock.release();
    }
  }
}

/** Groups the tables into runs that don't overlap. Each level is one run, except that level 0 has one run per table. */
function sortedRuns(tables: readonly LiveTable[]): readonly (readonly LiveTable[])[] {
  const sorted = tables.toSorted((a, b) => compareVersions(a.smallest, b.smallest));
  return [...Map.groupBy(sorted, (table) => (table.level === 0 ? table : table.level)).values()];
}

/** Returns the run that has the newest version of the smallest key, or `undefined` if all runs have ended. */
function nextRun(runs: readonly Run[]): Run | undefined {
  let next: Run | undefined;
  for (const run of runs)
    if (run.head !== undefined && (next?.head === undefined || compareVersions(run.head, next.head) < 0))
      next = run;
  return next;
}

/** A cursor over sorted entries, followed by tables that don't overlap. It keeps one table in memory at a time. */
class Run {
  head: TableEntry | undefined;
  readonly #folder: string;
  readonly #tables: Iterator<LiveTable, undefined>;
  #entries: Iterator<TableEntry, undefined> | undefined;

  constructor(folder: string, tables: readonly LiveTable[], entries?: Iterator<TableEntry, undefined>) {
    this.#folder = folder;
    this.#tables = tables.values();
    this.#entries = entries;
    this.advance();
  }

  /** Returns false at the end of a table. */
  advance(): boolean {
    this.head = this.#entries?.next().value;
    return this.head !== undefined;
  }

  async openNextTable(): Promise<void> {
    const table = this.#tables.next().value;
    this.#entries = table && (await readTable(this.#folder, table));
    this.advance();
  }
}
