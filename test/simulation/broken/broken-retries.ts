/** Bugs in the request history, and in the handling of retried puts and deletes. */

import type { BrokenVersion } from './broken-version.ts';

const store = 'src/storage/stores/attempt-store.ts';
const read = 'src/coordinator/read-before-write.ts';
const scenarios = 'test/simulation/scenarios/request-history.test.ts';
const restores = 'test/simulation/scenarios/restored-retries.test.ts';

const bugs: readonly Omit<BrokenVersion, 'repeats'>[] = [
  {
    name: 'replaced-attempt-not-recorded',
    bug: 'A replica forgets a write once it is replaced, so a retry overwrites the newer value.',
    caughtBy: scenarios,
    patches: [{ file: 'src/replica/replica.ts', was: 'requests.add(key.recordKey, entries);', becomes: '' }],
  },
  {
    name: 'restart-clears-request-history',
    bug: 'A restart clears the request history, so a retry after a rolling restart overwrites a newer value.',
    caughtBy: scenarios,
    patches: [{ file: store, was: 'this.#segments.push(segment);', becomes: '' }],
  },
  {
    name: 'duplicates-need-equal-clocks',
    bug: 'Attempts that have replaced different versions count as separate writes, so a first attempt outlives a delete.',
    caughtBy: scenarios,
    patches: [
      {
        file: 'src/core/causality/request-memory.ts',
        was: '!covers(version.clock, dot)',
        becomes: 'version.clock.length === 0',
      },
    ],
  },
  {
    name: 'history-expires-before-sync',
    bug: 'The history expires while a replica is cut off, so the first attempt on that replica returns after a long outage.',
    caughtBy: scenarios,
    patches: [{ file: store, was: '&& segment.lastMs < syncedMs', becomes: '' }],
  },
  {
    name: 'gap-counts-as-unseen',
    bug: 'A new disk reports that it has no attempt, so a retry overwrites a newer value.',
    caughtBy: scenarios,
    patches: [{ file: read, was: 'isForgotten(read.quorum, responses)', becomes: 'false' }],
  },
  {
    name: 'new-replica-lacks-history',
    bug: 'A new replica gets no request history, so a retry after a membership change overwrites a newer value.',
    caughtBy: scenarios,
    patches: [
      {
        file: 'src/reconfiguration/rebalance/attempt-copy.ts',
        was: 'await store.attempts.adopt(entries);',
        becomes: '',
      },
    ],
  },
  {
    name: 'unmarked-write-never-asks',
    bug: 'A write without the retry mark asks no other replica, so it is applied again by a replica that has skipped it.',
    caughtBy: scenarios,
    patches: [{ file: read, was: 'return mustAsk ?', becomes: 'return false ?' }],
  },
  {
    name: 'outranked-attempt-is-replayed',
    bug: 'The retry of a last-write-wins put succeeds, although its first attempt has lost to an earlier put.',
    caughtBy: 'test/simulation/scenarios/last-write-wins.test.ts',
    patches: [{ file: read, was: "return rank === 'outranked';", becomes: 'return false;' }],
  },
  {
    name: 'replaced-attempt-is-restamped',
    bug: 'The retry of a last-write-wins put is stamped again, although a later put has replaced its first attempt.',
    caughtBy: scenarios,
    patches: [{ file: read, was: "return rank === 'outranked';", becomes: 'return true;' }],
  },
  {
    name: 'acknowledged-loser-is-restamped',
    bug: 'A put that was acknowledged, but lost to an overlapping put, is applied again when it is resent.',
    caughtBy: 'test/simulation/scenarios/last-write-wins.test.ts',
    patches: [{ file: 'src/coordinator/restamp.ts', was: "peers === 'quorum'", becomes: 'false' }],
  },
  {
    name: 'restore-leaves-no-gap',
    bug: 'A restored linearizable key seems to have a complete request history, so a retry is applied again.',
    profile: 'restores',
    patches: [
      {
        file: 'src/transfer/import-linearizable.ts',
        was: 'recentChange(record, nowMicros) === undefined',
        becomes: 'true',
      },
    ],
  },
  {
    name: 'import-is-not-noted',
    bug: "The replicas of a restored key don't note that they lack its request history, so a retry is applied again.",
    caughtBy: restores,
    patches: [
      { file: 'src/transfer/import-records.ts', was: '&& needsHistory(record)', becomes: '&& false' },
    ],
  },
  {
    name: 'backup-omits-dead-keys',
    bug: 'A backup omits a key that has just expired or been deleted, so a retry brings it back after a restore.',
    caughtBy: restores,
    patches: [{ file: 'src/backup/cluster-facts.ts', was: 'includeRecentDeadKeys: true,', becomes: '' }],
  },
  {
    name: 'dead-key-deletes-value',
    bug: 'The import of a deleted linearizable key deletes the value that the key has by then.',
    caughtBy: restores,
    patches: [
      {
        file: 'src/transfer/import-linearizable.ts',
        was: "condition: { test: { $case: 'absent', value: true } },\n    options,",
        becomes: 'options,',
      },
    ],
  },
  {
    name: 'transaction-ignores-restore',
    bug: "A transaction with its caller's own ID trusts its status record, so it is applied again after a restore.",
    caughtBy: restores,
    patches: [
      {
        file: 'src/transaction/api/transact.ts',
        was: '{ ...mark, onlyChecksGaps: true }',
        becomes: 'undefined',
      },
    ],
  },
  {
    name: 'rejected-retry-is-final',
    bug: "A retry that the key's state rejects reports that its write wasn't applied, although its first attempt can still arrive.",
    caughtBy: 'test/simulation/scenarios/rejected-retries.test.ts',
    patches: [
      {
        file: 'src/key-value/operation.ts',
        was: 'if (this.#linearizable === undefined) return true;',
        becomes: 'if (this.#linearizable === undefined) return false;',
      },
    ],
  },
];

export const brokenRetries: readonly BrokenVersion[] = bugs.map((bug) => ({
  ...bug,
  repeats: 'Release 0.8.0',
}));
