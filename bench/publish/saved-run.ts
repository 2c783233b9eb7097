/** The results that a benchmark saves in `bench/results`, and the table cells that are made from them. */

import type { Machine } from '../machine.ts';
import type { Chart } from '../report/chart.ts';
import { whole } from '../report/format.ts';
import type { Result } from '../report/results.ts';
import type { PairedRatio } from '../report/rounds.ts';
import type { Versions } from '../session.ts';
import type { Table } from './page.ts';

/** `Details` holds the fields that only some benchmarks save. */
export type SavedRun<Details = object> = Details & {
  readonly at: string;
  readonly commit: string;
  readonly command: readonly string[];
  readonly machine: Machine;
  readonly versions: Versions;
  readonly results?: readonly Result[];
  readonly chart?: Chart;
};

export interface Section {
  /** Receives one run for each command of the section, in order. */
  tables(runs: readonly SavedRun[]): Table[];
  /** The file in `docs/images` that shows the chart of the first run. */
  readonly image?: string;
}

export type Format = (value: number) => string;

export const times: Format = (value) => value.toFixed(2);
export const percent: Format = (share) => `${whole(100 * share)}%`;

/** The page shows only ratios that are known to within 20%. JSON saves an infinite margin as `null`. */
export function isPrecise({ margin }: Pick<PairedRatio, 'margin'>): boolean {
  return Number.isFinite(margin) && margin <= 0.2;
}

export function withMargin({ value, margin }: Pick<PairedRatio, 'value' | 'margin'>): string {
  return margin === 0 ? times(value) : `${times(value)} ±${percent(margin)}`;
}

/** Keeps one decimal place of a small figure. */
export function inUnit(unit: string): Format {
  return (value) => `${value < 9.95 ? value.toFixed(1) : whole(value)} ${unit}`;
}

/** Returns the results whose name matches. Throws if there are none, so that a renamed result can't leave a gap in the page. */
export function resultsOf(runs: readonly SavedRun[], name: RegExp): Result[] {
  const found = runs.flatMap(({ results = [] }) => results).filter(({ what }) => name.test(what));
  if (found.length === 0) throw new Error(`the benchmarks saved no result that matches ${name}`);
  return found;
}

/** Formats the matching result, or the range of several. */
export function cellOf(runs: readonly SavedRun[], name: RegExp, format: Format): string {
  const values = resultsOf(runs, name).map(({ value }) => value);
  return [...new Set([Math.min(...values), Math.max(...values)].map(format))].join(' to ');
}

type DescribedResult = readonly [description: string, name: RegExp, format: Format];

/** Builds a table with one described result in each row. */
export function testTable(runs: readonly SavedRun[], title: string, rows: readonly DescribedResult[]): Table {
  return [[title, 'Result'], ...rows.map(([text, name, format]) => [text, cellOf(runs, name, format)])];
}

/** Builds a table like `testTable`, with etcd's figure next to Kindred's. */
export function etcdTable(runs: readonly SavedRun[], title: string, rows: readonly DescribedResult[]): Table {
  const etcdCell = (name: RegExp, format: Format): string => {
    const etcd = resultsOf(runs, name)[0]?.etcd;
    if (typeof etcd !== 'number') throw new Error(`the benchmarks saved no etcd result for ${name}`);
    return format(etcd);
  };
  return [
    [title, 'Kindred', 'etcd'],
    ...rows.map(([text, name, format]) => [text, cellOf(runs, name, format), etcdCell(name, format)]),
  ];
}
