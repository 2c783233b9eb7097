/**
 * Predicts the disk space that RocksDB's compactions need. A compaction merges a table with every table that it overlaps in the next
 * level, and frees its input only when it ends. Keys are spread by hash, so even a tiny table can overlap the whole store.
 *
 * The sizes are RocksDB's defaults, which the binding can't change. ADR 30 derives the formulas.
 */

export interface Table {
  readonly level: number;
  readonly number: number;
  readonly bytes: number;
  /** The sequence number of its newest entry. */
  readonly sequence: number;
  /** The first key in lowercase hexadecimal, which sorts like the bytes. */
  readonly first: string;
  /** The last key in hexadecimal. */
  readonly last: string;
}

const mib = 2 ** 20;
/** RocksDB ends a table at this size. */
export const tableBytesMax: number = 64 * mib;
/** RocksDB also ends a table once it overlaps 25 full tables. */
const compactionBytesMax = 27 * tableBytesMax;
/** The level below the write buffers holds 256 MiB, and is rewritten as a whole together with a few write buffers. */
const topLevelsBytes = 384 * mib;
export const lastLevel = 6;

/** Returns the space that the largest possible compaction needs in a store whose tables have this total size. */
export function largestCompactionBytes(tableBytes: number): number {
  return Math.min(tableBytes, compactionBytesMax);
}

/**
 * Returns the space for the compactions that RocksDB starts by itself. It starts them only when a level is full, and then picks the
 * table with the least overlap. A large store gets two more tables than its largest compaction needs.
 */
export function ordinaryCompactionBytes(tableBytes: number): number {
  const bytes = Math.max(topLevelsBytes, (2 / 3) * tableBytes);
  return Math.min(tableBytes, bytes, compactionBytesMax + 2 * tableBytesMax);
}

export function totalBytes(tables: readonly Table[]): number {
  return tables.reduce((sum, { bytes }) => sum + bytes, 0);
}

/** Returns the tables of the next level that a compaction of `table` rewrites. */
export function tablesBelow(
  table: Pick<Table, 'level' | 'first' | 'last'>,
  tables: readonly Table[],
): readonly Table[] {
  return tables.filter(
    ({ level, first, last }) => level === table.level + 1 && first <= table.last && last >= table.first,
  );
}

/**
 * Plans where to split a table that is too wide to compact, given the tables below it. Returns the fewest tables at whose first keys
 * to split, or `undefined` if no split fits into `roomBytes`. Each split takes one table's worth of padding. The padding is on disk
 * twice while it is merged, and the table below a split is rewritten with both parts.
 */
export function planSplits(below: readonly Table[], roomBytes: number): readonly Table[] | undefined {
  for (let splits = 1; 2 * splits * tableBytesMax <= roomBytes; splits++) {
    const partBytesMax = roomBytes - splits * tableBytesMax;
    const starts: Table[] = [];
    let part: Table[] = [];
    for (const table of below) {
      const shared = part.at(-1);
      if (shared !== undefined && totalBytes(part) + table.bytes > partBytesMax) {
        if (shared.bytes + table.bytes > partBytesMax) return undefined;
        starts.push(shared);
        part = [shared];
      }
      part.push(table);
    }
    if (starts.length <= splits) return starts;
  }
  return undefined;
}
