/** The definition of a fault campaign, and the measurements and limits that it reports. */

import type { Release } from '../../tools/releases.ts';
import type { RunDirectory } from './run-directory.ts';

/** One measurement. */
export interface Figure {
  readonly what: string;
  /** The formatted value, with its unit. */
  readonly measured: string;
  /** The formatted limit, or an empty string if the value is informational. */
  readonly promised: string;
  readonly kept: boolean;
  /** True if a busy machine can miss the limit even though the cluster works correctly. */
  readonly isSpeedTarget?: true;
}

export interface CampaignOptions {
  readonly nodes: number;
  readonly engine: 'lsm' | 'btree';
  /** The duration of the fault, if applicable. */
  readonly seconds: number;
  /** The number of keys, if applicable. */
  readonly keys: number;
  readonly rounds: number;
  readonly increments?: number;
  readonly clients?: number;
  /** Makes each node a machine with this many shards. Only `upgrade`, `empty-disk`, `endurance` and `kill` support it. */
  readonly shards?: number;
  /** The release that founds the cluster in `upgrade`. */
  readonly from?: Release;
  readonly seed: number;
  /** Holds the run's files, and records the processes to kill when the run ends. */
  readonly directory: RunDirectory;
  /** Receives progress messages. */
  readonly say: (line: string) => void;
}

export type Sizes = Omit<CampaignOptions, 'directory' | 'say'>;

export const usualSizes: Sizes = { nodes: 5, engine: 'lsm', seconds: 0, keys: 0, rounds: 1, seed: 1 };

export interface Campaign {
  readonly name: string;
  readonly describes: string;
  /** The options for a full-size run, where they differ from `usualSizes`. */
  readonly defaults?: Partial<Sizes>;
  run(options: CampaignOptions): Promise<readonly Figure[]>;
}

/** Returns a measurement with an upper limit. */
export function atMost(what: string, value: number, limit: number, unit: string, digits = 1): Figure {
  return {
    what,
    measured: withUnit(value, unit, digits),
    promised: `at most ${withUnit(limit, unit, digits)}`,
    kept: value <= limit,
  };
}

/** Returns a count that must be zero. */
export function none(what: string, count: number): Figure {
  return atMost(what, count, 0, '', 0);
}

/** Prints the first few violations. */
export function sayViolations(say: CampaignOptions['say'], sentences: readonly string[]): void {
  for (const sentence of sentences.slice(0, 20)) say(`VIOLATION: ${sentence}`);
}

/** Returns a measurement with a lower limit, which usually confirms that the campaign did some work. */
export function atLeast(what: string, value: number, limit: number, unit = '', digits = 0): Figure {
  return {
    what,
    measured: withUnit(value, unit, digits),
    promised: `at least ${withUnit(limit, unit, digits)}`,
    kept: value >= limit,
  };
}

/** Marks a limit on time or throughput. The full-size runs enforce it, but the scaled-down tests don't. */
export function speedTarget(figure: Figure): Figure {
  return { ...figure, isSpeedTarget: true };
}

/** Returns the figures that violate a limit other than a speed target. */
export function incorrectFigures(figures: readonly Figure[]): readonly Figure[] {
  return figures.filter(({ kept, isSpeedTarget }) => !kept && !isSpeedTarget);
}

/** Returns an informational measurement, which has no limit. */
export function shown(what: string, value: number | string, unit = '', digits = 0): Figure {
  return {
    what,
    measured: typeof value === 'number' ? withUnit(value, unit, digits) : value,
    promised: '',
    kept: true,
  };
}

/** Formats a campaign's measurements as a Markdown table. */
export function figureTable(name: string, figures: readonly Figure[]): string {
  const rows = [
    [name, 'measured', 'promised', ''],
    ...figures.map(({ what, measured, promised, kept }) => [
      what,
      measured,
      promised,
      kept ? (promised === '' ? '' : 'kept') : 'BROKEN',
    ]),
  ];
  const widths = [0, 1, 2, 3].map((column) => Math.max(...rows.map((row) => (row[column] as string).length)));
  const line = (row: readonly string[]): string =>
    `| ${row.map((cell, column) => cell.padEnd(widths[column] as number)).join(' | ')} |`;
  const ruler = `|${widths.map((width) => '-'.repeat(width + 2)).join('|')}|`;
  const [head, ...body] = rows;
  return [line(head as string[]), ruler, ...body.map(line), ''].join('\n');
}

function withUnit(value: number, unit: string, digits: number): string {
  const text = value.toLocaleString('en', { minimumFractionDigits: digits, maximumFractionDigits: digits });
  return unit === '' ? text : `${text} ${unit}`;
}
