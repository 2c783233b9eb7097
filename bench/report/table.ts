/** Formats the table and cost summary of `bench compare`. */

import { plainTable } from '../../src/cli/output/table.ts';
import type { Measurement } from '../measurement.ts';
import { systemNames } from '../session.ts';
import { figureCells } from './format.ts';
import type { Medians } from './median.ts';
import {
  floorName,
  floorThroughOneName,
  quorumPutName,
  quorumPutThroughOneName,
  type Row,
  type System,
} from './rows.ts';

export interface RowResult {
  readonly row: Row;
  readonly rounds: readonly Measurement[];
  /** The median of each metric across the rounds. */
  readonly median: Medians;
}

/** A put that costs more than this many no-op calls should be investigated. */
const costRatioMax = 2.5;

const head = ['', '', 'ops/s', 'p50 ms', 'p99 ms', 'p99.9 ms', 'CPU us/op', 'x no-op', 'ops/s / etcd'];
const textColumns = 2;

export function tableText(results: readonly RowResult[]): string {
  const floor = find(results, 'kindred', floorName)?.median.cpuMicros;
  const rows = results.map(({ row, median: figures }) => {
    const peer = row.comparedWith === undefined ? undefined : find(results, 'etcd', row.comparedWith)?.median;
    return [
      systemNames[row.system],
      figures.failures > 0 ? `${row.name} (${figures.failures} FAILED)` : row.name,
      ...figureCells(figures),
      figures.cpuMicros?.toFixed(0) ?? '-',
      ratio(figures.cpuMicros, floor),
      ratio(figures.perSecond, peer?.perSecond),
    ];
  });
  return columnTable(head, rows);
}

/** Formats a table with two text columns followed by right-aligned numbers. */
export function columnTable(titles: readonly string[], rows: readonly (readonly string[])[]): string {
  const widths = titles.map((title, column) =>
    Math.max(title.length, ...rows.map((row) => row[column]?.length ?? 0)),
  );
  const aligned = [titles, ...rows].map((row) =>
    row.map((cell, column) => (column < textColumns ? cell : cell.padStart(widths[column] as number))),
  );
  return plainTable(aligned[0] as string[], aligned.slice(1));
}

/** Describes the cost of a put as a multiple of a no-op call, for all nodes and for the coordinator alone. */
export function costText(results: readonly RowResult[]): string {
  const lines: string[] = [];
  const say = (what: string, put: number | undefined, floor: number | undefined): void => {
    if (put === undefined || floor === undefined) return;
    const times = put / floor;
    const verdict =
      times > costRatioMax
        ? `more than ${costRatioMax}; investigate with --profile`
        : `at most ${costRatioMax}`;
    lines.push(
      `${what}: ${put.toFixed(0)} us vs. ${floor.toFixed(0)} us, ${times.toFixed(2)} times; ${verdict}`,
    );
  };
  const put = find(results, 'kindred', quorumPutThroughOneName)?.median;
  const floor = find(results, 'kindred', floorThroughOneName)?.median;
  const microsPerCall = (figures: Medians | undefined): number | undefined =>
    figures === undefined ? undefined : 1_000_000 / figures.perSecond;
  say(`${quorumPutThroughOneName}, time per call vs. a no-op`, microsPerCall(put), microsPerCall(floor));
  say(
    `${quorumPutThroughOneName}, CPU of the coordinator vs. a no-op`,
    put?.cpuMicrosFirst,
    floor?.cpuMicrosFirst,
  );
  say(
    `${quorumPutName}, CPU of all three nodes vs. a no-op`,
    find(results, 'kindred', quorumPutName)?.median.cpuMicros,
    find(results, 'kindred', floorName)?.median.cpuMicros,
  );
  return lines.join('\n');
}

function find(results: readonly RowResult[], system: System, name: string): RowResult | undefined {
  return results.find(({ row }) => row.system === system && row.name === name);
}

function ratio(figure: number | undefined, to: number | undefined): string {
  return figure === undefined || to === undefined || !(to > 0) ? '' : (figure / to).toFixed(2);
}
