/** Bugs in the read and the claim that precede an update (coordinator/claims). */

import type { BrokenVersion } from './broken-version.ts';

const caughtBy = 'test/simulation/scenarios/claims.test.ts';

export const brokenClaims: readonly BrokenVersion[] = [
  {
    name: 'update-reads-one-replica',
    bug: 'an update at a quorum level starts from the local record, so it misses acknowledged writes',
    repeats: "Riak's counters, whose response to an increment reflects only the coordinating replica",
    caughtBy,
    patches: [
      {
        file: 'src/coordinator/claims/claimed-read.ts',
        was: 'readBeforeWrite(deps, operation, plan, readNeedOf(operation.intent))',
        becomes: "Promise.resolve({ peers: 'quorum' })",
      },
    ],
  },
  {
    name: 'claims-are-all-granted',
    bug: 'a replica grants a request ID to every attempt that it has not stored yet',
    repeats: 'counters in Riak and Cassandra, where a retried increment can count twice',
    caughtBy,
    patches: [
      {
        file: 'src/coordinator/core/claim-table.ts',
        was: "if (rivals.length === 0) return 'granted';",
        becomes: "return 'granted';",
      },
    ],
  },
  {
    name: 'crash-leaves-no-gap',
    bug: 'a replica that has lost its claims in a crash grants every request ID again',
    repeats: 'diskless recovery that rejoins a quorum with forgotten promises',
    caughtBy,
    patches: [
      {
        file: 'src/coordinator/claims/claim-keeper.ts',
        was: 'gaps: hasNeverServed ? [] : [...held],',
        becomes: 'gaps: [],',
      },
    ],
  },
];
