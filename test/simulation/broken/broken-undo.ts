/** Bugs in the history of keys, and in reverts. */

import type { BrokenVersion } from './broken-version.ts';

const merge = 'src/core/history/merge-history.ts';

export const brokenUndo: readonly BrokenVersion[] = [
  {
    name: 'history-keeps-one-side',
    bug: 'a merge keeps the longer history instead of the union, so a concurrent write loses its entry',
    repeats: 'lists that are stored as one last-write-wins value',
    profile: 'history',
    patches: [
      {
        file: merge,
        was: 'const [left, right] = [historyIn(a), historyIn(b)];',
        becomes: `if (a.history && b.history) return (a.history.length - b.history.length || compareBytes(a.history, b.history)) > 0 ? a.history : b.history;
          const [left, right] = [historyIn(a), historyIn(b)];`,
      },
    ],
  },
  {
    name: 'forwarding-drops-author',
    bug: 'a write that another node executes has no author',
    repeats: 'audit trails that name the proxy instead of its client',
    profile: 'history',
    patches: [
      {
        file: 'src/key-value/caller.ts',
        was: 'ForwardedAuthor.encode({ author, history })',
        becomes: 'ForwardedAuthor.encode({ author: noAuthor, history })',
      },
    ],
  },
  {
    name: 'merge-revives-purged',
    bug: 'a merge takes the lower floor, so a stale replica or an import brings purged entries back',
    repeats: 'deleted data that returns after a repair in Cassandra',
    profile: 'history',
    patches: [
      {
        file: merge,
        was: 'compareFloors(left, right) > 0 ? left : right',
        becomes: 'compareFloors(left, right) < 0 ? left : right',
      },
      {
        file: merge,
        was: 'Math.max(left.purgedAt, right.purgedAt)',
        becomes: 'Math.min(left.purgedAt, right.purgedAt)',
      },
    ],
  },
  {
    name: 'revert-writes-blindly',
    bug: 'a revert replaces a write that arrived after its read',
    repeats: 'lost updates in a read-modify-write',
    profile: 'history',
    patches: [
      {
        file: 'src/history/key-revert.ts',
        was: "causality: { $case: 'context', value: context },",
        becomes: 'causality: undefined,',
      },
      {
        file: 'src/history/key-revert.ts',
        was: "keepsLater: bucket.conflictPolicy === 'last-write-wins',",
        becomes: '',
      },
    ],
  },
  {
    name: 'retry-undoes-revert',
    bug: 'a retried revert reads its own write as the latest one, and undoes it',
    repeats: 'retries of toggles, which are not idempotent',
    profile: 'history',
    patches: [
      {
        file: 'src/history/revert.ts',
        was: 'if (requestId !== undefined && !dryRun) {',
        becomes: 'if (false) {',
      },
      {
        file: 'src/history/revert.ts',
        was: 'await restore(read, plan, options, how, node)',
        becomes:
          'await restore(read, plan, options && { ...options, requestId: new Uint8Array(0), retry: false }, how, node)',
      },
    ],
  },
];
