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
  /** The most memory that a node added while this feature and input were measured through all interfaces. */
  readonly addedMiB: number;
  readonly baseline: string;
  readonly baselineMs: number;
}

const ratioMax = 5;
/** Ten times the input may take twelve times the time and the memory. */
const growthMax = 1.2;
/** A node's memory varies by this much between garbage collections. */
const noiseMiB = 16;

export function ratioOf({ ms, baselineMs }: Row): number {
  return ms / baselineMs;
}

/** Lists the highest ratio first. */
export function rankedTable(rows: readonly Row[]): string {
  const cells = rows
    .toSorted((a, b) => ratioOf(b) - ratioOf(a))
    .map((row) => {
      const { what, input, ms, baseline, baselineMs, addedMiB } = row;
      const times = [ms, baselineMs].map((time) => time.toFixed(2));
      return [what, input, ratioOf(row).toFixed(1), ...times, baseline, addedMiB.toFixed(0)];
    });
  return columnTable(
    ['feature, bucket, client', 'input', 'ratio', 'ms', 'baseline ms', 'baseline', 'added MiB'],
    cells,
  );
}

/** The rows of each feature, bucket and interface must be in ascending order of size. */
export function resultsOf(rows: readonly Row[]): Result[] {
  const slow = rows.filter((row) => !(ratioOf(row) <= ratioMax));
  const steep = rows.flatMap((row, at) => {
    const smaller = rows.slice(0, at).findLast(({ what }) => what === row.what);
    if (smaller === undefined) return [];
    const target = (growthMax * row.size) / smaller.size;
    const growths = {
      time: row.ms / smaller.ms,
      memory: row.addedMiB / Math.max(noiseMiB, smaller.addedMiB),
    };
    return Object.entries(growths)
      .filter(([, growth]) => growth > target)
      .map(([name, growth]) =>
        atMost(
          `${row.what}: ${name} with ${row.input} / ${smaller.input}`,
          growth,
          Number(target.toFixed(1)),
        ),
      );
  });
  return [
    ...steep,
    atMost(`rows whose time or memory grows over ${growthMax} times as fast as their input`, steep.length, 0),
    atMost(
      `rows that take over ${ratioMax} times as long as their baseline`,
      slow.length,
      0,
      `of ${rows.length}`,
    ),
  ];
}
