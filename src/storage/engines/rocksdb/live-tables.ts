/** Lists the tables of an open RocksDB database. */

import type { RocksDatabase } from '@harperfast/rocksdb-js';
import type { Table } from '../../../core/table-layout.ts';

const tableLine = /^ (\d+):(\d+)\[\d+ \.\. (\d+)\]\['(\w*)'.*? \.\. '(\w*)'/;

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
