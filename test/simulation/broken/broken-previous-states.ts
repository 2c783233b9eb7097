/** Bugs in what a write returns, and in what a purge erases. */

import type { BrokenVersion } from './broken-version.ts';

const scenarios = 'test/simulation/scenarios/previous-state.test.ts';

export const brokenPreviousStates: readonly BrokenVersion[] = [
  {
    name: 'retry-returns-current-state',
    caughtBy: scenarios,
    bug: "a retried deletion returns the key's current state, so no caller gets the deleted value",
    repeats: 'a retried GETDEL or LPOP in Redis, whose first response was lost',
    patches: [
      {
        file: 'src/key-value/linearizable/found-state.ts',
        was: 'requirePrevious(before && this.#responseOf(before))',
        becomes: 'this.#responseOf(before ?? state)',
      },
    ],
  },
  {
    name: 'previous-state-from-one-replica',
    caughtBy: scenarios,
    bug: 'a put returns the previous state of a replica that has missed a write',
    repeats: 'reads from one replica that pass for quorum reads',
    patches: [
      {
        file: 'src/core/causality/read-first.ts',
        was: "if (intent.returnsPrevious === true) return 'replicas';",
        becomes: '',
      },
    ],
  },
  {
    name: 'purge-undone-by-merge',
    caughtBy: 'test/property/key-history.test.ts',
    bug: 'a purged value returns if a stale replica has replaced it concurrently',
    repeats: 'deletions without a tombstone',
    patches: [{ file: 'src/core/history/merge-history.ts', was: ' && entry.at >= purgedAt', becomes: '' }],
  },
];
