/** The results that a benchmark saves in `bench/results`, and the table cells that are made from them. */

import type { Machine } from '../machine.ts';
import { whole } from '../report/format.ts';
import type { Result } from '../report/results.ts';
import type { PairedRatio } from '../report/rounds.ts';
import type { Table } from './page.ts';

/** `Details` holds the fields that only some benchmarks save. */
export type SavedRun<Details = object> = Details & {
  readonly at: string;
  readonly commit: string;
  readonly command: readonly string[];
  readonly machine: Machine;
  readonly results?: readonly Result[];
};

export type Format = (value: number) => string;

const times: Format = (value) => value.toFixed(2);
export const percent: Format = (share) => `${whole(100 * share)}%`;

/** An unbounded margin is saved as `null`. */
export function withMargin({ value, margin }: Pick<PairedRatio, 'value' | 'margin'>): string {
  return Number.isFinite(margin) ? `${times(value)} ±${percent(margin)}` : times(value);
}

/** Keeps one decimal place of a small figure. */
export function inUnit(unit: string): Format {
  return (value) => `${value < 9.95 ? value.toFixed(1) : whole(value)} ${unit}`;
}

/** Formats the matching result, or the range of several. Throws if there is none, so that a renamed result can't leave a gap in the page. */
export function cellOf({ results = [] }: SavedRun, name: RegExp, format: Format): string {
  const values = results.filter(({ what }) => name.test(what)).map(({ value }) => value);
  if (values.length === 0) throw new Error(`the benchmark saved no result that matches ${name}`);
  return [...new Set([Math.min(...values), Math.max(...values)].map(format))].join(' to ');
}

type DescribedResult = readonly [description: string, name: RegExp, format: Format];

/** Builds a table with one described result in each row. */
export function testTable(run: SavedRun, title: string, rows: readonly DescribedResult[]): Table {
  return [[title, 'Result'], ...rows.map(([text, name, format]) => [text, cellOf(run, name, format)])];
}
