import { expect, test } from 'vitest';
import { type CacheLimits, lowMemoryLimits, makeRoomForIndexes } from './cache-limits.ts';

const mib = 2 ** 20;
const sizes = (recordMib: number, digestMib: number): CacheLimits => ({
  recordBytes: recordMib * mib,
  digestBytes: digestMib * mib,
});
const planned = sizes(1024, 1024);

test.each([
  [0, sizes(1024, 1024), 0],
  [1000, sizes(24, 1024), 0],
  [1032, sizes(16, 1000), 0],
  [2040, sizes(16, 0), 8],
])('indexes that need %i MiB shrink the record cache first', (neededMib, limits, excessMib) => {
  expect(makeRoomForIndexes(planned, neededMib * mib)).toEqual({ limits, excessBytes: excessMib * mib });
});

test.each([
  ['a container whose node uses its whole budget', undefined, 0.25, undefined],
  ['a fifth of the memory free', undefined, 0.2, undefined],
  ['less than a fifth free', undefined, 0.19, sizes(650, 8)],
  ['a shortage that gets worse', sizes(700, 9), 0, sizes(700, 9)],
  ['a shortage that has barely ended', sizes(700, 9), 0.24, sizes(700, 9)],
  ['a shortage that has ended', sizes(700, 9), 0.25, undefined],
])('chooses the limits for %s', (_, previous, freeShare, limits) => {
  expect(lowMemoryLimits(previous, { freeShare, used: sizes(640, 8), planned })).toEqual(limits);
});

test.each([
  [32, 32],
  [1024, 64],
  [16_384, 256],
])('without free memory, an empty record cache of %i MiB can grow to %i MiB', (plannedMib, limitMib) => {
  const state = { freeShare: 0, used: sizes(0, 0), planned: sizes(plannedMib, 16) };
  expect(lowMemoryLimits(undefined, state)).toEqual(sizes(limitMib, 0));
});
