/** Ranks the rows of `bench breadth`, and compares them with the targets. */

import { atMost, type Result } from '../report/results.ts';
import { columnTable } from '../report/table.ts';

export interface Row {
  /** The feature, the bucket and the interface. */
  readonly what: string;
  readonly input: string;
  /** The size of the part of the input that grows. */
  readonly size: number;
  readonly ms: number;
  readonly baseline: string;
  readonly baselineMs: number;
}

const ratioMax = 5;
/** Ten times the input may take twelve times as long. */
const growthMax = 1.2;

export function ratioOf({ ms, baselineMs }: Row): number {
  return ms / baselineMs;
}

/** Lists the highest ratio first. */
export function rankedTable(rows: readonly Row[]): string {
  const cells = rows
    .toSorted((a, b) => ratioOf(b) - ratioOf(a))
    .map((row) => {
      const { what, input, ms, baseline, baselineMs } = row;
      return [what, input, ratioOf(row).toFixed(1), ms.toFixed(2), baselineMs.toFixed(2), baseline];
    });
  return columnTable(['feature, bucket, client', 'input', 'ratio', 'ms', 'baseline ms', 'baseline'], cells);
}

/** The rows of each feature, bucket and interface must be in ascending order of size. */
export function resultsOf(rows: readonly Row[]): Result[] {
  const slow = rows.filter((row) => !(ratioOf(row) <= ratioMax));
  const steep = rows.flatMap((row, at) => {
    const smaller = rows.slice(0, at).findLast(({ what }) => what === row.what);
    if (smaller === undefined) return [];
    const [growth, target] = [row.ms / smaller.ms, (growthMax * row.size) / smaller.size];
    const what = `${row.what}: time with ${row.input} / ${smaller.input}`;
    return growth <= target ? [] : [atMost(what, growth, Number(target.toFixed(1)))];
  });
  return [
    ...steep,
    atMost(`rows whose time grows over ${growthMax} times as fast as their input`, steep.length, 0),
    atMost(
      `rows that take over ${ratioMax} times as long as their baseline`,
      slow.length,
      0,
      `of ${rows.length}`,
    ),
  ];
}
