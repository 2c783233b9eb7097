import { median } from './median.ts';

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
    detail: `${texts.join(' vs. ')} ${figure.endsWith('Ms') ? 'ms' : 'per second'}`,
  };
}

/** Returns the median of the ratios within each round, which is less sensitive than `ratioOf` to drift between rounds. */
export function pairedRatioOf<Name extends string>(
  figure: Name,
  own: readonly Readonly<Record<Name, number>>[] = [],
  other: readonly Readonly<Record<Name, number>>[] = [],
): { readonly value: number; readonly detail: string } {
  const ratios = own.map((round, at) => ratioOf(figure, [round], other.slice(at, at + 1)).value);
  const range = `${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`;
  return {
    value: ratios.some(Number.isNaN) ? Number.NaN : median(ratios),
    detail: `${ratioOf(figure, own, other).detail}; ${ratios.length} pairs from ${range}`,
  };
}
