/** Bugs in the rules that tie an expiry to a lifetime, and that give a touch time to finish. */

import type { BrokenVersion } from './broken-version.ts';

export const brokenLifetimes: readonly BrokenVersion[] = [
  {
    name: 'touch-needs-no-time',
    bug: 'A touch starts however little time is left, so a value can be absent and then live on.',
    repeats: 'Release 0.8.0',
    caughtBy: 'test/simulation/scenarios/touch.test.ts',
    patches: [{ file: 'src/key-value/touch.ts', was: 'isAboutToExpire(old, nowMicros)', becomes: 'false' }],
  },
  {
    name: 'late-touch-succeeds',
    bug: 'A touch that finishes after the old expiry reports success, although the counter has started over.',
    repeats: 'Release 0.6.0',
    caughtBy: 'test/simulation/scenarios/touch.test.ts',
    patches: [{ file: 'src/key-value/touch.ts', was: 'oldEnd <= clusterTime.nowMicros()', becomes: 'false' }],
  },
  {
    name: 'kept-expiry-starts-a-lifetime',
    bug: 'A put that keeps the expiry copies only the time, so it undoes a touch that overlaps it.',
    repeats: 'Release 0.8.0',
    caughtBy: 'test/simulation/scenarios/expiry-merges.test.ts',
    patches: [
      {
        file: 'src/core/causality/kept-expiry.ts',
        was: 'isUpgraded !== true && kept.lifetime === undefined',
        becomes: 'true',
      },
    ],
  },
];
