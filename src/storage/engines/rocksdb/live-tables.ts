/** Lists the tables of an open RocksDB database, and checks their files. */

import { statSync } from 'node:fs';
import { join } from 'node:path';
import type { RocksDatabase } from '@harperfast/rocksdb-js';
import { corruptError } from '../engine-failure.ts';

/** Throws EngineError `damaged` if a table is missing or has the wrong size. RocksDB checks only 16 tables when it opens. */
export function checkLiveTables(database: RocksDatabase, folder: string): void {
  for (const [name, bytes] of liveTables(database)) {
    const size = statSync(join(folder, name), { throwIfNoEntry: false })?.size;
    // A compaction may have replaced the table since it was listed.
    if (size === bytes || !liveTables(database).has(name)) continue;
    const problem = size === undefined ? 'is missing' : `is ${size} bytes long instead of ${bytes}`;
    throw corruptError(folder, `the table ${name} ${problem}`);
  }
}

/** Returns the size of each table by its file name. Format: `Version::DebugString` in rocksdb db/version_set.cc. */
function liveTables(database: RocksDatabase): ReadonlyMap<string, number> {
  const lines = (database.getDBProperty('rocksdb.sstables') ?? '').matchAll(/^ (\d+):(\d+)\[/gm);
  return new Map(
    Array.from(lines, ([, number = '', bytes]) => [`${number.padStart(6, '0')}.sst`, Number(bytes)]),
  );
}
