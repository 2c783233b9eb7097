/** The benchmarks report medians, because one slow round usually reflects the machine and not the system under test. */

import type { LoadFigures } from '../commands/load.ts';
import type { Measurement } from '../measurement.ts';

/** Returns the median, or NaN if there are no values. */
export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = Math.floor(sorted.length / 2);
  const upper = sorted[middle] ?? Number.NaN;
  return sorted.length % 2 === 1 ? upper : ((sorted[middle - 1] ?? Number.NaN) + upper) / 2;
}

/** The summary of several rounds of one load. */
export interface Medians {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly cpuMicros: number | undefined;
  readonly failures: number;
}

/** Adds the figures that only our own load generator reports. */
export interface LoadMedian extends Medians {
  readonly generatorCpuMicros: number;
  readonly sendLagP99Ms: number;
  readonly failuresByCode: Readonly<Record<string, number>>;
  readonly shed: number;
  readonly rounds: readonly number[];
}

/** Takes the median of each figure separately, and adds up the failures. */
function mediansOf(rounds: readonly Measurement[]): Medians {
  const of = (figure: (round: Measurement) => number): number => median(rounds.map(figure));
  const known = (figure: (round: Measurement) => number | undefined): number | undefined => {
    const values = rounds.map(figure).filter((each) => each !== undefined);
    return values.length === 0 ? undefined : median(values);
  };
  return {
    perSecond: of((round) => round.perSecond),
    p50Ms: of((round) => round.p50Ms),
    p99Ms: of((round) => round.p99Ms),
    p999Ms: of((round) => round.p999Ms),
    cpuMicros: known((round) => round.cpuMicros),
    failures: rounds.reduce((sum, round) => sum + round.failures, 0),
  };
}

export function loadMedian(rounds: readonly LoadFigures[]): LoadMedian {
  const failuresByCode: Record<string, number> = {};
  for (const round of rounds) {
    for (const [code, count] of Object.entries(round.failuresByCode)) {
      failuresByCode[code] = (failuresByCode[code] ?? 0) + count;
    }
  }
  return {
    ...mediansOf(rounds),
    generatorCpuMicros: median(rounds.map((round) => round.generatorCpuMicros)),
    sendLagP99Ms: median(rounds.map((round) => round.sendLagP99Ms)),
    failuresByCode,
    shed: rounds.reduce((sum, round) => sum + round.shed, 0),
    rounds: rounds.map((round) => round.perSecond),
  };
}
