import type { Medians } from './median.ts';

/** Rounds a number and groups its digits, as in `12,345`. */
export function whole(figure: number): string {
  return Math.round(figure).toLocaleString('en');
}

export function percent(share: number): string {
  return `${Math.round(100 * share)} %`;
}

/** The table cells for throughput, p50, p99 and p99.9. */
export function figureCells(figures: Pick<Medians, 'perSecond' | 'p50Ms' | 'p99Ms' | 'p999Ms'>): string[] {
  const { perSecond, p50Ms, p99Ms, p999Ms } = figures;
  return [whole(perSecond), ...[p50Ms, p99Ms, p999Ms].map((ms) => ms.toFixed(2))];
}
