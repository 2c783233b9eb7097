import { expect, test } from 'vitest';
import { lateSlope, rateShares } from './soak.ts';

test.each([
  ['ignores growth in the first third', [50, 150, 200, 200, 200, 200], 0],
  ['finds a slow leak', [50, 150, 200, 202, 204, 206], 2],
  ['averages out garbage collections', [50, 150, 180, 220, 220, 180], 0],
])('the slope %s', (_, sizes, slope) => {
  const samples = sizes.map((anonymousMiB, minute) => ({ minute, anonymousMiB, residentMiB: 500 }));
  expect(lateSlope(samples)).toBeCloseTo(slope);
});

test.each([
  ['cancel a drift in the speed of the machine', [800, 400, 200], [1_000, 500, 250], 0.8, 0.8],
  ['reveal a slowdown in the last third', [900, 900, 500], [1_000, 1_000, 1_000], 0.9, 0.5],
])('the rate shares %s', (_, groups, baselines, rateShare, lateRateShare) => {
  const own = groups.flatMap((perSecond) => Array.from({ length: 9 }, () => ({ perSecond })));
  const usual = baselines.map((perSecond) => ({ perSecond }));
  expect(rateShares(own, usual)).toEqual({ rateShare, lateRateShare });
});
