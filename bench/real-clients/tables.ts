/** Formats the results of the headline benchmark. The text columns have fixed widths, so that each row can be printed at once. */

import { whole } from '../report/format.ts';
import type { Language } from './install.ts';
import type { Figures } from './load-program.ts';
import type { Verdict } from './workloads.ts';

/** The result of one workload with one client on one store. */
export interface Line {
  readonly workload: string;
  readonly client: Language;
  readonly store: string;
  readonly median: Figures;
  readonly rounds: readonly Figures[];
  /** Kindred's median rate divided by etcd's. A workload with a fixed rate has no ratio. */
  readonly timesEtcd: number | undefined;
  readonly verdicts: readonly Verdict[];
}

const columns: readonly (readonly [title: string, width: number, cell: (line: Line) => string])[] = [
  ['Workload', -15, ({ workload }) => workload],
  ['Client', -10, ({ client }) => client],
  ['Store', -16, ({ store }) => store],
  ['Calls/s', 7, ({ median }) => whole(median.perSecond)],
  ['x etcd', 6, ({ timesEtcd }) => timesEtcd?.toFixed(2) ?? ''],
  ['p50 ms', 7, ({ median }) => median.p50Ms.toFixed(2)],
  ['p99 ms', 7, ({ median }) => median.p99Ms.toFixed(2)],
  ['Server µs', 9, ({ median }) => known(median.serverMicros)],
  ['Client µs', 9, ({ median }) => known(median.clientMicros)],
  ['MiB/node', 8, ({ median }) => known(median.nodeMiB)],
  ['With mapped', 11, ({ median }) => known(median.residentMiB)],
  ['Targets', -1, targetsCell],
];

function known(figure: number): string {
  return Number.isFinite(figure) ? whole(figure) : '-';
}

function targetsCell({ verdicts, median }: Line): string {
  return [
    ...(median.failures > 0 ? [`${median.failures} calls FAILED`] : []),
    ...verdicts.map(({ target, isMet }) => `${target} ${isMet ? 'met' : 'MISSED'}`),
  ].join(', ');
}

/** Formats one line, or the column titles. */
export function textLine(line?: Line): string {
  const cells = columns.map(([title, width, cell]) => {
    const text = line === undefined ? title : cell(line);
    return width < 0 ? text.padEnd(-width) : text.padStart(width);
  });
  return cells.join('  ').trimEnd();
}

export function markdownTable(lines: readonly Line[]): string {
  return [
    columns.map(([title]) => title),
    columns.map(([, width]) => (width < 0 ? '---' : '---:')),
    ...lines.map((line) => columns.map(([, , cell]) => cell(line))),
  ]
    .map((cells) => `| ${cells.join(' | ')} |\n`)
    .join('');
}
