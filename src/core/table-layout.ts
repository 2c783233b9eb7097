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
 * Returns the space for the compactions that RocksDB starts automatically. It starts them only when a level is full, and then picks the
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
 * Plans where to split a table that is too wide to compact, given the tables below it. Returns the tables at whose first keys to
 * split, or `undefined` if no plan fits into `roomBytes`. Each split takes one table's worth of padding, which is on disk twice while
 * it is merged. The plan has the fewest splits that leave room for concurrent writes, or else the fewest that fit at all.
 */
export function planSplits(below: readonly Table[], roomBytes: number): readonly Table[] | undefined {
  for (const spareBytes of [tableBytesMax, 0]) {
    for (let splits = 1; splits < below.length && 2 * splits * tableBytesMax <= roomBytes; splits++) {
      const parts = evenParts(below, splits + 1);
      const largestBytes = Math.max(...parts.map(totalBytes));
      if (largestBytes + splits * tableBytesMax + spareBytes <= roomBytes)
        return parts.slice(1).flatMap((part) => part.slice(0, 1));
    }
  }
  return undefined;
}

/** Each part ends with the table that the next one starts with, because both overlap the table below the split. */
function evenParts(tables: readonly Table[], count: number): readonly (readonly Table[])[] {
  const bounds = Array.from({ length: count + 1 }, (_, at) => {
    const bytes = (at * totalBytes(tables)) / count;
    const index = tables.findIndex((_, end) => totalBytes(tables.slice(0, end + 1)) > bytes);
    return index < 0 ? tables.length - 1 : index;
  });
  return bounds.slice(1).map((end, at) => tables.slice(bounds[at], end + 1));
}
