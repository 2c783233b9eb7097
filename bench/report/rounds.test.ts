import { expect, test } from 'vitest';
import { pairedRatioOf } from './rounds.ts';

const rounds = (...rates: number[]): { perSecond: number }[] => rates.map((perSecond) => ({ perSecond }));

test('a paired ratio ignores a slowdown of the machine in the middle of a round', () => {
  expect(pairedRatioOf('perSecond', rounds(600, 600, 200), rounds(300, 100, 100))).toEqual({
    value: 2,
    detail: '600 vs. 100 per second; 3 pairs from 2.00 to 6.00',
  });
});

test('there is no paired ratio if the other side completed no calls in a round', () => {
  expect(pairedRatioOf('perSecond', rounds(2, 2, 2), rounds(0, 1, 1)).value).toBeNaN();
});
