/** Lists the tables of an open RocksDB database, and checks their files. */

import { statSync } from 'node:fs';
import { join } from 'node:path';
import type { RocksDatabase } from '@harperfast/rocksdb-js';
import type { Table } from '../../../core/table-layout.ts';
import { corruptError } from '../engine-failure.ts';

const tableLine = /^ (\d+):(\d+)\[\d+ \.\. (\d+)\]\['(\w*)'.*? \.\. '(\w*)'/;

/** Throws EngineError `damaged` if a table is missing or has the wrong size. RocksDB checks only 16 tables when it opens. */
export function checkLiveTables(database: RocksDatabase, folder: string): void {
  for (const { number, bytes } of liveTables(database)) {
    const name = `${String(number).padStart(6, '0')}.sst`;
    const size = statSync(join(folder, name), { throwIfNoEntry: false })?.size;
    // A compaction may have replaced the table since it was listed.
    if (size === bytes || !liveTables(database).some((table) => table.number === number)) continue;
    const problem = size === undefined ? 'is missing' : `is ${size} bytes long instead of ${bytes}`;
    throw corruptError(folder, `the table ${name} ${problem}`);
  }
}

/** Lists the tables by level, and within each level but the first by key. Format: `Version::DebugString` in rocksdb db/version_set.cc. */
export function liveTables(database: Pick<RocksDatabase, 'getDBProperty'>): readonly Table[] {
  const tables: Table[] = [];
  let level = 0;
  for (const line of (database.getDBProperty('rocksdb.sstables') ?? '').split('\n')) {
    level = Number(/^--- level (\d+)/.exec(line)?.[1] ?? level);
    const [, number, bytes, sequence, first, last] = tableLine.exec(line.toLowerCase()) ?? [];
    if (first !== undefined && last !== undefined)
      tables.push({
        level,
        number: Number(number),
        bytes: Number(bytes),
        sequence: Number(sequence),
        first,
        last,
      });
  }
  return tables;
}
