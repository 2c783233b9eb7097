import { median } from './median.ts';

/** A ratio of rates above this value is within the noise of 1. */
export const noSlowerShare = 0.95;

/** Measures each side once per round, and returns the rounds of each side. The order alternates, because the machine's speed drifts. */
export async function alternating<Side, Figures>(
  sides: readonly Side[],
  rounds: number,
  measure: (side: Side) => Promise<Figures>,
): Promise<Figures[][]> {
  const runs = sides.map((side) => ({ side, figures: [] as Figures[] }));
  for (let round = 0; round < rounds; round++)
    for (const { side, figures } of round % 2 === 0 ? runs : runs.toReversed())
      figures.push(await measure(side));
  return runs.map(({ figures }) => figures);
}

/** Divides the median of one side's rounds by that of another side's. */
export function ratioOf<Name extends string>(
  figure: Name,
  own: readonly Readonly<Record<Name, number>>[] = [],
  other: readonly Readonly<Record<Name, number>>[] = [],
): { readonly value: number; readonly detail: string } {
  const medians = [own, other].map((rounds) => median(rounds.map((round) => round[figure]))) as [
    number,
    number,
  ];
  const texts = medians.map((each) =>
    each.toLocaleString('en', { maximumFractionDigits: each < 100 ? 2 : 0 }),
  );
  return {
    value: medians[1] > 0 ? medians[0] / medians[1] : Number.NaN,
    detail: `${texts.join(' vs. ')} ${figure.endsWith('Ms') ? 'ms' : figure.endsWith('Micros') ? 'µs' : 'per second'}`,
  };
}

export interface PairedRatio {
  readonly value: number;
  /** How far the 90% confidence interval reaches from the value on its longer side, as a fraction of the value. */
  readonly margin: number;
  readonly detail: string;
}

/** Returns the median of the ratios within each round, which is less sensitive than `ratioOf` to drift between rounds. */
export function pairedRatioOf<Name extends string>(
  figure: Name,
  own: readonly Readonly<Record<Name, number>>[] = [],
  other: readonly Readonly<Record<Name, number>>[] = [],
): PairedRatio {
  const ratios = own.map((round, at) => ratioOf(figure, [round], other.slice(at, at + 1)).value);
  const value = ratios.some(Number.isNaN) ? Number.NaN : median(ratios);
  const [low, high] = medianInterval(ratios);
  const margin = Math.max(value - low, high - value) / value;
  const range = `${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`;
  const certainty = Number.isFinite(margin) ? `, median ±${Math.round(100 * margin)}%` : '';
  const detail = `${ratioOf(figure, own, other).detail}; ${ratios.length} pairs from ${range}${certainty}`;
  return { value, margin, detail };
}

/**
 * Returns a 90% confidence interval for the median, from the sign test. It assumes nothing about the distribution of the noise. With
 * fewer than five samples, the interval is unbounded.
 */
function medianInterval(samples: readonly number[]): [low: number, high: number] {
  const sorted = samples.toSorted((a, b) => a - b);
  const { length } = sorted;
  let rank = 0;
  // `tail` is the probability that at most `rank` samples lie below the true median.
  for (let term = 0.5 ** length, tail = term; tail <= 0.05; tail += term) {
    term *= (length - rank) / (rank + 1);
    rank++;
  }
  return [sorted[rank - 1] ?? Number.NEGATIVE_INFINITY, sorted[length - rank] ?? Number.POSITIVE_INFINITY];
}
