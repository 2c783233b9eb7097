/** Renders the results of all commands as Markdown tables and plots. */

import { linearAxis, linePlot, logAxis, type PlotSeries, plotColors } from '../../tools/line-plot.ts';
import type { KeptRow } from '../commands/compare.ts';
import type { BusyPoint, LatencySeries } from '../commands/latency.ts';
import type { MatrixResult } from '../commands/matrix.ts';
import { type NodesPoint, nodesHead, nodesRows } from '../commands/nodes.ts';
import { type OverloadResults, overloadHead, overloadRows, slowReaderText } from '../commands/overload.ts';
import { type ScalePoint, scaleHead, scaleRows } from '../commands/scale.ts';
import type { LoadRowResult } from '../interleaved.ts';
import { describe, type ResultHead, systemNames } from '../session.ts';
import { figureCells, whole } from './format.ts';
import { goalRows } from './goals.ts';
import { columnTable } from './table.ts';

/** The latest results of each kind, if any. */
export interface ReportResults {
  readonly compare: (ResultHead & { readonly rows: readonly KeptRow[] }) | undefined;
  readonly peers: (ResultHead & { readonly rows: readonly LoadRowResult[] }) | undefined;
  readonly latency:
    | (ResultHead & { readonly series: readonly LatencySeries[]; readonly busy: readonly BusyPoint[] })
    | undefined;
  readonly ycsb:
    | (ResultHead & {
        readonly options: { readonly keys: number; readonly valueBytes: number };
        readonly rows: readonly LoadRowResult[];
      })
    | undefined;
  readonly matrix: (ResultHead & { readonly rows: readonly MatrixResult[] }) | undefined;
  readonly sizes: (ResultHead & { readonly rows: readonly LoadRowResult[] }) | undefined;
  readonly overload: (ResultHead & OverloadResults) | undefined;
  readonly scale: (ResultHead & { readonly points: readonly ScalePoint[] }) | undefined;
  readonly nodes: (ResultHead & { readonly points: readonly NodesPoint[] }) | undefined;
  readonly cassandra:
    | (ResultHead & {
        readonly options: { readonly valueBytes: number };
        readonly rows: readonly LoadRowResult[];
      })
    | undefined;
}

export interface ReportPlot {
  readonly file: string;
  readonly title: string;
  readonly svg: string;
}

/** Renders the body of the report. `longTables` renders the tables that are too long for it. */
export function reportText(
  results: ReportResults,
  plots: readonly { readonly title: string; readonly path: string }[],
): string {
  const { compare, peers, ycsb, overload, scale, nodes, cassandra } = results;
  const parts: (string | undefined)[] = [
    headText(Object.values(results)),
    '## Goals',
    table(
      ['goal', 'measured', 'reached'],
      goalRows(results).map(({ goal, measured, reached }) => [
        goal,
        measured ?? 'not measured',
        reached === undefined ? '' : reached ? 'yes' : '**no**',
      ]),
    ),
    ...(compare === undefined ? [] : ['## Beside etcd, unary', valuesText, compareTable(compare.rows)]),
    ...(peers === undefined ? [] : ['## Many operations in flight', loadTable(peers.rows, bySystem)]),
    ...(cassandra === undefined
      ? []
      : [
          `Beside Cassandra ${cassandra.versions.cassandra}, with values of ${cassandra.options.valueBytes.toLocaleString('en')} bytes:`,
          loadTable(cassandra.rows, bySystem),
        ]),
    ...(plots.length === 0 ? [] : ['## Latency, and numbers of keys']),
    ...plots.map(({ title, path }) => `![${title}](${path})`),
    ...(ycsb === undefined
      ? []
      : [
          '## YCSB',
          `${ycsb.options.keys.toLocaleString('en')} keys, values of ${ycsb.options.valueBytes} bytes.`,
          loadTable(ycsb.rows, byName),
        ]),
    ...(scale === undefined
      ? []
      : ['## Many keys on one node', alignedTable(scaleHead(scale.points), scaleRows(scale.points))]),
    ...(nodes === undefined
      ? []
      : ['## As the cluster grows', withoutEmpty(nodesHead, nodesRows(nodes.points))]),
    ...(overload === undefined
      ? []
      : [
          '## Overload',
          alignedTable(overloadHead, overloadRows(overload.loads)),
          `${capital(slowReaderText(overload.slowReader))}.`,
        ]),
  ];
  return `${parts.filter((part) => part !== undefined).join('\n\n')}\n`;
}

/** Renders the page of long tables. */
export function longTables({ latency, sizes, matrix }: ReportResults): string {
  const parts: string[] = [
    '# All figures',
    '`npm run bench -- report` writes this page. The [report](report.md) names the machine and the versions.',
    ...(latency === undefined ? [] : ['## Latency at fixed rates', latencyTable(latency)]),
    ...(sizes === undefined ? [] : ['## Engines and sizes of values', loadTable(sizes.rows, byName)]),
    ...(matrix === undefined
      ? []
      : [
          '## Sizes, levels, durability, numbers of keys',
          'Kindred alone.',
          loadTable(matrix.rows, byAmount),
        ]),
  ];
  return `${parts.join('\n\n')}\n`;
}

/** Plots latency against throughput (unary and pipelined), and throughput against key count. */
export function plotsOf({ latency, matrix }: ReportResults): readonly ReportPlot[] {
  const plots: ReportPlot[] = [];
  for (const [file, title, pipelined] of [
    ['latency-unary.svg', 'p99 latency against throughput, unary calls', false],
    ['latency-pipelined.svg', 'p99 latency against throughput, pipelined', true],
  ] as const) {
    const series = (latency?.series ?? []).filter(
      ({ name, points }) => name.startsWith('pipelined') === pipelined && points.length > 0,
    );
    if (series.length === 0) continue;
    const points = series.flatMap((each) => each.points);
    plots.push({
      file,
      title,
      svg: linePlot({
        title,
        x: linearAxis(
          'operations per second',
          points.map(({ perSecond }) => perSecond),
        ),
        y: logAxis(
          'p99, ms',
          points.map(({ p99Ms }) => Math.max(0.01, p99Ms)),
        ),
        series: series.map(
          (each, index): PlotSeries => ({
            name: `${systemNames[each.system]} ${each.name}`,
            color: colorOf(index),
            style: 'line',
            points: each.points.map(({ perSecond, p99Ms }) => [perSecond, Math.max(0.01, p99Ms)]),
          }),
        ),
      }),
    });
  }
  const byKeys = (matrix?.rows ?? []).filter(({ name }) => name.endsWith(' keys'));
  if (byKeys.length > 0) plots.push(keysPlot(byKeys));
  return plots;
}

function keysPlot(rows: readonly MatrixResult[]): ReportPlot {
  const title = 'Throughput against the number of keys, 100 bytes';
  const names = [...new Set(rows.map(({ name }) => name.slice(0, name.lastIndexOf(','))))];
  // The key count contains commas too, as in "put QUORUM, 1,000,000 keys".
  const short = [...new Set(names.map((name) => name.replace(/, [\d,]*$/, '')))];
  return {
    file: 'keys.svg',
    title,
    svg: linePlot({
      title,
      x: logAxis(
        'keys',
        rows.map(({ keys }) => keys),
      ),
      y: linearAxis(
        'operations per second',
        rows.map(({ median }) => median.perSecond),
      ),
      series: short.map((name, index) => ({
        name,
        color: colorOf(index),
        style: 'line',
        points: rows
          .filter((row) => row.name.startsWith(`${name}, `))
          .map(({ keys, median }) => [keys, median.perSecond] as const),
      })),
    }),
  };
}

function colorOf(index: number): string {
  return plotColors[index % plotColors.length] as string;
}

/** Describes the machine, the commits and the software versions. */
function headText(results: readonly (ResultHead | undefined)[]): string {
  const known = results.filter((each) => each !== undefined);
  const newest = [...known].sort((a, b) => (a.at < b.at ? 1 : -1))[0];
  if (newest === undefined) return 'Nothing was measured yet: `npm run bench -- report`.';
  const commits = [...new Set(known.map(({ commit }) => commit ?? 'unknown'))].join(', ');
  const { etcd, redis, h2load } = newest.versions;
  return [
    `Measured until ${newest.at.slice(0, 10)}, commit ${commits}, storage ${newest.engine}.`,
    `${describe(newest.machine).replaceAll('\n', ' ')}.`,
    `etcd ${etcd ?? 'not installed'}, Redis ${redis ?? 'not installed'}, h2load ${h2load ?? 'not installed'}.`,
  ].join('\n');
}

/** The most common size suffix in the row names of `bench compare`. */
const usualSize = ' 100 B';
const valuesText = `Values of${usualSize}.`;

function compareTable(rows: readonly KeptRow[]): string {
  return alignedTable(
    ['', '', 'ops/s', 'p50 ms', 'p99 ms', 'CPU us/op', "x etcd's ops/s"],
    namedOnce(
      rows.map(({ system, name, median, comparedWith }) => {
        const peer =
          comparedWith === undefined
            ? undefined
            : rows.find((each) => each.system === 'etcd' && each.name === comparedWith);
        return [
          systemNames[system],
          name.replace(usualSize, ''),
          whole(median.perSecond),
          median.p50Ms.toFixed(2),
          median.p99Ms.toFixed(2),
          median.cpuMicros?.toFixed(0) ?? '',
          peer === undefined ? '' : (median.perSecond / peer.median.perSecond).toFixed(2),
        ];
      }),
    ),
  );
}

/** Returns a row's two label cells: its group and its name within the group. */
type RowNames = (row: LoadRowResult) => readonly [string, string];

const bySystem: RowNames = ({ system, name }) => [systemNames[system], name];
const byName: RowNames = ({ system, name }) => [name, systemNames[system].replace('Kindred, ', '')];
/** Groups by the trailing size or key count, as in "put ONE BUFFERED 10 KiB" or "put QUORUM, 10,000 keys". */
const byAmount: RowNames = ({ name }) => {
  const [, operation, amount] = /^(.+?),? ([\d,]+ \w+)$/.exec(name) ?? ['', name, ''];
  return [amount as string, operation as string];
};

function loadTable(rows: readonly LoadRowResult[], names: RowNames): string {
  return withFailures(
    ['', '', 'ops/s', 'p50 ms', 'p99 ms', 'p99.9 ms', 'CPU us/op'],
    rows.map((row) => [...names(row), ...figureCells(row.median), row.median.cpuMicros?.toFixed(1) ?? '']),
    rows.map(({ median }) => median.failures),
  );
}

function latencyTable({
  series,
  busy,
}: {
  readonly series: readonly LatencySeries[];
  readonly busy: readonly BusyPoint[];
}): string {
  const points = [
    ...series.flatMap(({ system, name, points: each }) =>
      each.map((point) => ({ name: `${systemNames[system]} ${name}`, point })),
    ),
    ...busy.map((point) => ({
      name: `Kindred ${point.name}, compaction and anti-entropy at work`,
      point,
    })),
  ];
  return withFailures(
    [
      '',
      '% of peak',
      'asked/s',
      'ops/s',
      'p50 ms',
      'p99 ms',
      'p99.9 ms',
      'of p99, the client ms',
      'CPU us/op',
    ],
    points.map(({ name, point }) => [
      name,
      String(Math.round(point.share * 100)),
      whole(point.askedPerSecond),
      ...figureCells(point),
      point.sendLagP99Ms.toFixed(2),
      point.cpuMicros?.toFixed(0) ?? '',
    ]),
    points.map(({ point }) => point.failures),
  );
}

/** Renders a grouped table, with a failure column if anything failed. Latencies and rates cover only successful operations. */
function withFailures(
  head: readonly string[],
  rows: readonly (readonly string[])[],
  failures: readonly number[],
): string {
  const named = namedOnce(rows);
  if (failures.every((count) => count === 0)) return alignedTable(head, named);
  return alignedTable(
    [...head, 'failed'],
    named.map((row, index) => {
      const count = failures[index] ?? 0;
      return [...row, count > 0 ? count.toLocaleString('en') : ''];
    }),
  );
}

/** Shows each group's name only in its first row. */
function namedOnce(rows: readonly (readonly string[])[]): readonly (readonly string[])[] {
  return rows.map((row, index) => (row[0] === rows[index - 1]?.[0] ? ['', ...row.slice(1)] : row));
}

/** Renders a Markdown table, which lets long cells such as the goals wrap. */
function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = head.map((_, index) => (index < 2 ? '---' : '---:'));
  return [head, line, ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

/** Renders a fixed-width table with two text columns followed by right-aligned numbers. */
function alignedTable(head: readonly string[], rows: readonly (readonly string[])[]): string {
  return `\`\`\`text\n${columnTable(head, rows).replaceAll(/ +$/gm, '').trimEnd()}\n\`\`\``;
}

/** Renders a table without its empty columns. */
function withoutEmpty(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const kept = head.map((title, index) => title !== '' || rows.some((row) => row[index] !== ''));
  const only = (cells: readonly string[]): string[] => cells.filter((_, index) => kept[index]);
  return alignedTable(only(head), rows.map(only));
}

function capital(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
