import { expect, test } from 'vitest';
import { HybridClock } from './clocks.ts';
import { offeredMicros } from './start-window.ts';

test.each([
  ['runs this release', '0.4.0', 10, 500],
  ['runs a later release', '0.30.0', undefined, 500],
  ['ignores start deadlines', '0.3.0', 0, undefined],
  ['has never connected', undefined, undefined, undefined],
  ['has a skewed clock', '0.4.0', -11, undefined],
])('the clock that clients are offered if a member %s', (_, softwareVersion, offsetMicros, offered) => {
  expect(offeredMicros(new HybridClock(() => 500, 0), [{ softwareVersion, offsetMicros }], 10)).toBe(offered);
});
