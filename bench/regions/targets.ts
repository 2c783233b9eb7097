/** Compares the latencies of a multi-region cluster with their targets. */

import { median } from '../report/median.ts';
import { atMost, type Result } from '../report/results.ts';

export type Operation = 'get' | 'put';

/** What the clients saw during a phase. */
export interface Phase {
  /** Equally weighted latency samples of each operation, in ascending order. */
  readonly latenciesMs: Readonly<Record<Operation, readonly number[]>>;
  readonly failures: number;
  /** The number of puts that were sent. */
  readonly puts: number;
}

/** A phase, and the phase without delay or faults that ran next to it. */
export interface Pair {
  readonly baseline: Phase;
  readonly measured: Phase;
}

/** Combines phases that had the same length and rate. */
export function pooled(phases: readonly Phase[]): Phase {
  const all = (operation: Operation): number[] =>
    phases.flatMap(({ latenciesMs }) => latenciesMs[operation]).sort((a, b) => a - b);
  return {
    latenciesMs: { get: all('get'), put: all('put') },
    failures: phases.reduce((sum, { failures }) => sum + failures, 0),
    puts: phases.reduce((sum, { puts }) => sum + puts, 0),
  };
}

/** Compares gets and puts separately, because the median of a mix would fall into the gap between them. */
export function latencyResults(
  what: string,
  pairs: readonly Pair[],
  targets: { readonly median: number; readonly p99: number },
): Result[] {
  const quantiles = [
    ['median', 0.5],
    ['p99', 0.99],
  ] as const;
  const ratios = (['get', 'put'] as const).flatMap((operation) =>
    quantiles.map(([name, share]) => {
      const { value, detail } = compare(pairs, operation, share, (ms, baselineMs) => ms / baselineMs);
      return atMost(`${what}: ${operation} ${name} / baseline`, value, targets[name], detail);
    }),
  );
  return [...ratios, errorResult(what, pairs)];
}

/** Expresses the delay that the WAN adds to a put in round trips. */
export function roundTripResults(what: string, pairs: readonly Pair[], roundTripMs: number): Result[] {
  const { value, detail } = compare(pairs, 'put', 0.5, (ms, baselineMs) => (ms - baselineMs) / roundTripMs);
  return [atMost(`${what}: (put median - baseline) / RTT`, value, 1.2, detail), errorResult(what, pairs)];
}

/** The baseline's failures also count, because they distort the comparison. */
function errorResult(what: string, pairs: readonly Pair[]): Result {
  const failures = (side: keyof Pair): number => pairs.reduce((sum, pair) => sum + pair[side].failures, 0);
  const [baseline, measured] = [failures('baseline'), failures('measured')];
  return atMost(`${what}: errors`, baseline + measured, 0, baseline > 0 ? `${baseline} in the baseline` : '');
}

/** Takes the median over the pairs, because the machine's speed drifts between them. */
function compare(
  pairs: readonly Pair[],
  operation: Operation,
  share: number,
  relate: (ms: number, baselineMs: number) => number,
): Pick<Result, 'value' | 'detail'> {
  const msOf = ({ latenciesMs: { [operation]: sorted } }: Phase): number =>
    sorted[Math.floor(sorted.length * share)] ?? Number.NaN;
  const text = (side: keyof Pair): string => median(pairs.map((pair) => msOf(pair[side]))).toFixed(1);
  const values = pairs.map(({ measured, baseline }) => relate(msOf(measured), msOf(baseline)));
  return {
    value: values.some(Number.isNaN) ? Number.NaN : median(values),
    detail: `${text('measured')} vs. ${text('baseline')} ms`,
  };
}
