import { expect, test } from 'vitest';
import { lateSlope } from './soak.ts';

test.each([
  ['ignores growth in the first third', [50, 150, 200, 200, 200, 200], 0],
  ['finds a slow leak', [50, 150, 200, 202, 204, 206], 2],
  ['averages out garbage collections', [50, 150, 180, 220, 220, 180], 0],
])('the slope %s', (_, sizes, slope) => {
  const samples = sizes.map((anonymousMiB, minute) => ({ minute, anonymousMiB, residentMiB: 500 }));
  expect(lateSlope(samples)).toBeCloseTo(slope);
});
