import { expect, test } from 'vitest';
import { nextLoneWatermark, nextWatermark, resumedMicros } from './watermark.ts';

const second = 1_000_000;

test.for([
  ['leads the wall clock', 103, 100, 100, 105 * second],
  ['gains little on a hybrid clock that resumed from it', 105, 100, 105, 105.5 * second],
  ['increases after the wall clock moves back', 105, 10, 100, 105 * second + 1],
] as const)('the watermark %s', ([, stored, wall, hybrid, expected]) => {
  expect(nextWatermark(stored * second, wall * second, hybrid * second)).toBe(expected);
});

test.for([
  ['ignores the wall clock until it writes', 105, 900, 0, 105 * second + 101],
  ['leads its latest write', 105, 900, 800, 805 * second],
  ['starts from the wall clock in a new store', 0, 900, 0, 905 * second],
] as const)('the watermark of a node that has heard no peer %s', ([, stored, wall, hybrid, expected]) => {
  expect(nextLoneWatermark(stored * second, wall * second, hybrid * second)).toBe(expected);
});

test.for([
  ['follows the wall clock, however short the restart', 105, 100, 0],
  ['resumes from the watermark if the wall clock has moved back', 105, 99, 105],
] as const)('a restarted hybrid clock %s', ([, stored, wall, expected]) => {
  expect(resumedMicros(stored * second, wall * second)).toBe(expected * second);
});
