import { expect, test } from 'vitest';
import { pairedRatioOf } from './rounds.ts';

const rounds = (...rates: number[]): { perSecond: number }[] => rates.map((perSecond) => ({ perSecond }));

test('a paired ratio ignores a slowdown of the machine in the middle of a round', () => {
  expect(pairedRatioOf('perSecond', rounds(600, 600, 200), rounds(300, 100, 100))).toEqual({
    value: 2,
    margin: Number.POSITIVE_INFINITY,
    detail: '600 vs. 100 per second; 3 pairs from 2.00 to 6.00',
  });
});

test.each([
  // The tables of the sign test give the ranks of the interval: 1 of 5, 2 of 10, and 11 of 30.
  [5, 2 / 3],
  [10, 3.5 / 5.5],
  [30, 4.5 / 15.5],
])('the margin of %d pairs follows the sign test', (count, margin) => {
  const rates = Array.from({ length: count }, (_, at) => at + 1);
  const ratio = pairedRatioOf('perSecond', rounds(...rates), rounds(...rates.map(() => 1)));
  expect(ratio.margin).toBeCloseTo(margin);
});

test('there is no paired ratio if the other side completed no calls in a round', () => {
  expect(pairedRatioOf('perSecond', rounds(2, 2, 2), rounds(0, 1, 1)).value).toBeNaN();
});
