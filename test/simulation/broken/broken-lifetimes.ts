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
        was: 'isUpgraded !== true && kept.keptSince === undefined',
        becomes: 'true',
      },
    ],
  },
  {
    name: 'touch-leaves-with-its-value',
    bug: 'A delete or a put drops the last touch, so a racing put that keeps the expiry misses it.',
    repeats: 'Release 0.8.0',
    caughtBy: 'src/core/causality/kept-expiry.test.ts',
    patches: [
      {
        file: 'src/core/causality/coordinated-write.ts',
        was: 'lastTouch: lastTouchOf(local)',
        becomes: 'lastTouch: undefined',
      },
    ],
  },
  {
    name: 'lifetimes-share-their-fields',
    bug: 'A CRDT has one expiry for all its lifetimes, so a merge brings expired counts back, or ends new ones.',
    repeats: 'Release 0.8.0',
    caughtBy: 'test/model/lifetime-model.test.ts',
    patches: [
      { file: 'src/core/crdt/typed-state.ts', was: 'rules === undefined || staysUnnamed', becomes: 'true' },
    ],
  },
  {
    name: 'any-replica-forgets-rows',
    bug: "A replica forgets another actor's removed count, which returns with that actor's next increment.",
    repeats: 'Release 0.8.0',
    caughtBy: 'test/model/lifetime-model.test.ts',
    patches: [
      {
        file: 'src/core/causality/coordinated-update.ts',
        was: 'compareActors(actor, dot) === 0',
        becomes: 'true',
      },
    ],
  },
];
