/**
 * Finds the keys that google/leveldb#320 affects (see brief-snapshot.ts), by merging all the tables of a closed database. A key is
 * affected if a get would find an older version first, or if its versions are split across two tables of one level. A split is
 * harmless until a compaction moves one of the tables, which can happen without any snapshot.
 *
 * LevelDB's own API can't be used for this purpose. Its iterators hide deleted keys, and a manual compaction
 * can drop a deletion marker before merging it with the older version.
 */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { compareBytes, mapKeyOf } from '../../../core/bytes.ts';
import type { EngineOperation } from '../../engine.ts';
import { corruptError } from '../engine-failure.ts';
import type { LiveTable } from './leveldb-manifest.ts';
import { compareVersions, type TableEntry, tableCorruption, tableEntries } from './leveldb-table.ts';

/**
 * Maps each affected key (`mapKeyOf`) to an operation that rewrites the key's newest version. Rejects if a
 * table is corrupt.
 */
export async function findMisorderedKeys(
  folder: string,
  tables: readonly LiveTable[],
): Promise<Map<string, EngineOperation>> {
  const runs = inSearchOrder(tables).map((sorted) => new Run(folder, sorted));
  for (const run of runs) await run.openNextTable();
  const rewrites = new Map<string, EngineOperation>();
  let newest: { readonly entry: TableEntry; readonly run: number; readonly table: number } | undefined;
  for (let at = nextRun(runs); at !== undefined; at = nextRun(runs)) {
    const run = runs[at] as Run;
    const entry = run.head as TableEntry;
    if (newest === undefined || compareBytes(entry.key, newest.entry.key) !== 0) {
      newest = { entry, run: at, table: run.table };
    } else if (at < newest.run || (at === newest.run && run.table !== newest.table)) {
      rewrites.set(mapKeyOf(entry.key), rewriteOf(newest.entry));
    }
    if (!run.advance()) await run.openNextTable();
  }
  return rewrites;
}

/** Groups the tables into sorted runs, in the order in which a get searches them. Level 0 has one run per table, newest first. */
function inSearchOrder(tables: readonly LiveTable[]): readonly (readonly LiveTable[])[] {
  const sorted = tables.toSorted(
    (a, b) =>
      a.level - b.level || (a.level === 0 ? b.number - a.number : compareVersions(a.smallest, b.smallest)),
  );
  return [...Map.groupBy(sorted, (table) => (table.level === 0 ? table : table.level)).values()];
}

/** Returns the index of the run that has the newest version of the smallest key, or `undefined` if all runs have ended. */
function nextRun(runs: readonly Run[]): number | undefined {
  let next: number | undefined;
  let least: TableEntry | undefined;
  for (let at = 0; at < runs.length; at++) {
    const { head } = runs[at] as Run;
    if (head === undefined || (least !== undefined && compareVersions(head, least) >= 0)) continue;
    next = at;
    least = head;
  }
  return next;
}

/** Copies the value, which would otherwise keep its whole table in memory. */
function rewriteOf({ key, value }: TableEntry): EngineOperation {
  return value === undefined ? { kind: 'delete', key } : { kind: 'put', key, value: Uint8Array.from(value) };
}

/** A cursor over tables that don't overlap. It keeps one table in memory at a time. */
class Run {
  head: TableEntry | undefined;
  /** The index of the table that contains `head`. */
  table = -1;
  readonly #folder: string;
  readonly #tables: readonly LiveTable[];
  #entries: Iterator<TableEntry, undefined> | undefined;

  constructor(folder: string, tables: readonly LiveTable[]) {
    this.#folder = folder;
    this.#tables = tables;
  }

  /** Returns false at the end of a table. */
  advance(): boolean {
    this.head = this.#entries?.next().value;
    return this.head !== undefined;
  }

  async openNextTable(): Promise<void> {
    const next = this.#tables[++this.table];
    if (next === undefined) return;
    const path = join(this.#folder, `${String(next.number).padStart(6, '0')}.ldb`);
    const bytes = await readFile(path);
    const corruption = tableCorruption(bytes);
    if (corruption !== undefined) throw corruptError(path, corruption);
    this.#entries = tableEntries(bytes);
    this.advance();
  }
}
