import { expect, test } from 'vitest';
import { HybridClock } from './clocks.ts';
import { offeredMicros } from './start-window.ts';

const healthy = { offsetMicros: 10, isFarAhead: false };

test.each([
  ['has a good clock', {}, 500],
  ['has an unknown clock', { offsetMicros: undefined }, 500],
  ['has a skewed wall clock', { offsetMicros: -11 }, undefined],
  ['has a hybrid clock that is far ahead', { isFarAhead: true }, undefined],
])('the clock that clients are offered if a member %s', (_, member, offered) => {
  expect(offeredMicros(new HybridClock(() => 500, 0), [{ ...healthy, ...member }], 10)).toBe(offered);
});
