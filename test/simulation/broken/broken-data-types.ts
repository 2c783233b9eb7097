/** Bugs in CRDTs (core/crdt). */

import type { BrokenVersion } from './broken-version.ts';

const counter = 'src/core/crdt/g-counter.ts';
const readFirst = 'src/core/causality/read-first.ts';
const update = 'src/core/causality/coordinated-update.ts';

export const brokenDataTypes: readonly BrokenVersion[] = [
  {
    name: 'removal-drops-rows',
    bug: 'removing a counter drops its rows, so other replicas restore the removed counts',
    repeats: 'riak_dt: counters in maps that are removed and incremented concurrently',
    profile: 'updates',
    patches: [
      {
        file: counter,
        was: 'return rows.map((row) => ({ ...row, removed: row.counted }));',
        becomes: 'return none;',
      },
    ],
  },
  {
    name: 'removal-joins-unseen-context',
    bug: 'a removal adopts the clock of its context without the matching changes, which are then lost',
    repeats: 'version vectors that cover a gap and discard the writes in it',
    profile: 'updates',
    patches: [
      { file: readFirst, was: 'if ((removes || isTouch) &&', becomes: 'if (false &&' },
      {
        file: update,
        was: 'clock: withDot(known, dot)',
        becomes: 'clock: withDot(joinClocks(known, seen.clock), dot)',
      },
      { file: update, was: 'emptyClock, withDot }', becomes: 'emptyClock, joinClocks, withDot }' },
    ],
  },
  {
    name: 'additions-without-dots',
    bug: 'a merge drops the members that the other side lacks, without checking whether that side has seen them',
    repeats: 'sets merged by intersection, which silently loses additions',
    profile: 'updates',
    patches: [
      {
        file: 'src/core/crdt/dot-store.ts',
        was: 'return covers(clocks.b, x) ? undefined : x;',
        becomes: 'return clocks === undefined ? x : undefined;',
      },
    ],
  },
  {
    name: 'expires-by-own-view',
    bug: 'a replica that has missed a touch starts the value over without asking a quorum, which erases it everywhere',
    repeats: 'expiry decided by a single replica: Kindred up to release 0.4.0',
    caughtBy: 'test/simulation/ttl-counters.test.ts',
    patches: [
      { file: update, was: "hasQuorum: rules.peers === 'quorum'", becomes: 'hasQuorum: true' },
      { file: readFirst, was: 'if (isExpiredState(state, nowMicros))', becomes: 'if (false)' },
      {
        file: readFirst,
        was: "startsLifetime(state, nowMicros) ? 'best-effort' : 'own-level'",
        becomes: "'nothing'",
      },
    ],
  },
  {
    name: 'reset-keeps-old-expiry',
    bug: 'an increment that overlaps the deletion of a counter passes the old expiry on to the new count',
    repeats: 'metadata that outlives a reset: Kindred up to release 0.5.0',
    profile: 'combinations',
    patches: [
      {
        file: 'src/core/crdt/lifetime-changes.ts',
        was: 'ended({ ...lifetime, fields, isReclaimed: false }, seenAt), () => false);',
        becomes: '{ ...lifetime, fields }, () => false) && { ...lifetime, fields };',
      },
    ],
  },
  {
    name: 'merge-sums-rows',
    bug: 'merging two counter states adds their rows instead of taking the maximum',
    repeats: 'counters repaired by addition: Cassandra before 2.1',
    profile: 'updates',
    patches: [
      {
        file: counter,
        was: 'counted: larger(x.counted, y.counted)',
        becomes: 'counted: x.counted + y.counted',
      },
    ],
  },
];
