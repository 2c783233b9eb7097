import { expect, test } from 'vitest';
import { HybridClock } from './clocks.ts';
import { offeredMicros } from './start-window.ts';

const healthy = { newestFormat: 11, offsetMicros: 10, isFarAhead: false };

test.each([
  ['runs this release', {}, 500],
  ['runs a later release', { newestFormat: 13, offsetMicros: undefined }, 500],
  ['ignores start deadlines', { newestFormat: 10 }, undefined],
  ['has never connected', { newestFormat: undefined }, undefined],
  ['has a skewed wall clock', { offsetMicros: -11 }, undefined],
  ['has a hybrid clock that is far ahead', { isFarAhead: true }, undefined],
])('the clock that clients are offered if a member %s', (_, member, offered) => {
  expect(offeredMicros(new HybridClock(() => 500, 0), [{ ...healthy, ...member }], 10)).toBe(offered);
});
