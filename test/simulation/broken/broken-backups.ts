/** Bugs that let a backup succeed although it holds part of a transaction or lacks data. `test/model/backups` plants the first six too. */

import type { BrokenVersion } from './broken-version.ts';

const scenarios = 'test/simulation/scenarios/whole-backups.test.ts';
const wholeExport = 'src/transfer/whole-export.ts';
const witness = 'src/transfer/witness.ts';

const bugs: readonly Omit<BrokenVersion, 'profile'>[] = [
  {
    name: 'backup-only-scans',
    bug: 'a backup reads each key once',
    repeats: 'dumps that are taken without a snapshot',
    patches: [{ file: wholeExport, was: 'if (keys.size === 0) return', becomes: 'return' }],
  },
  {
    name: 'backup-trusts-the-pause',
    caughtBy: scenarios,
    bug: 'a backup pauses transactions and reads the locked keys once more, without a final poll',
    repeats: 'safety that depends on a lease or a timeout',
    patches: [
      { file: wholeExport, was: 'const reread =', becomes: 'witnesses.pause(); const reread =' },
      {
        file: wholeExport,
        was: 'const decision =',
        becomes: "return { proven: true, reason: '', retryable: false }; const decision =",
      },
    ],
  },
  {
    name: 'backup-rereads-without-leader',
    caughtBy: scenarios,
    bug: 'a backup reads a locked key from a majority that has not seen the lock',
    repeats: 'quorum reads that miss a write in flight',
    patches: [
      {
        file: 'src/transaction/key-steps.ts',
        was: 'wantsValue: true, holdsKey: true',
        becomes: 'wantsValue: true',
      },
    ],
  },
  {
    name: 'backup-scans-any-majority',
    caughtBy: scenarios,
    bug: 'a backup scans one majority and polls another',
    repeats: 'proofs that assume that three majorities intersect',
    patches: [{ file: 'src/scan/bucket-scan.ts', was: 'witnesses?.quorumsOf(stores) ??', becomes: '' }],
  },
  {
    name: 'witness-marks-before-flush',
    caughtBy: scenarios,
    bug: 'a witness starts its log while an earlier lock is still queued for the disk',
    repeats: 'gaps between a snapshot and the log that continues it',
    patches: [{ file: witness, was: 'await acceptor.locksStored;', becomes: '' }],
  },
  {
    name: 'witness-restart-forgiven',
    caughtBy: scenarios,
    bug: 'a witness that has lost its log reports no locks',
    repeats: 'in-memory state that is assumed to survive a restart',
    patches: [
      { file: witness, was: "{ ...report, problem: 'restarted or lost contact' }", becomes: 'report' },
    ],
  },
  {
    name: 'witness-ignores-new-voters',
    caughtBy: scenarios,
    bug: 'a witness keeps its log after a membership change has moved keys to other replicas',
    repeats: 'quorums of an outdated configuration',
    patches: [
      { file: witness, was: 'if (!this.#hasVoters(log)) this.#fail(log, otherVoters);', becomes: ';' },
    ],
  },
  {
    name: 'backup-ignores-ended-leases',
    bug: 'a backup keeps an attached key, although it has seen that the lease has ended',
    repeats: 'cascading deletes that a change log omits',
    patches: [{ file: wholeExport, was: '[...locked, ...ended]', becomes: 'locked' }],
  },
  {
    name: 'backup-trusts-stale-map',
    bug: 'a backup takes the buckets and the roles from a node that is cut off',
    repeats: 'metadata reads that skip the quorum',
    patches: [{ file: 'src/admin/cluster-service.ts', was: 'if (confirm === true)', becomes: 'if (false)' }],
  },
  {
    name: 'backup-trusts-one-clock',
    bug: "an export omits the keys that have expired on its own node's clock",
    repeats: 'expiry that depends on a single wall clock',
    patches: [
      {
        file: 'src/transfer/export-service.ts',
        was: "time.kind === 'confirmed' ? time.micros : 0",
        becomes: 'node.env.clock.wallMicros()',
      },
    ],
  },
  {
    name: 'backup-trusts-empty-store',
    bug: 'a store that has lost its data counts toward the quorum of a backup',
    repeats: 'replicas that rejoin a quorum with amnesia',
    patches: [
      {
        file: 'src/scan/replica-choice.ts',
        was: ": state === 'complete';",
        becomes: ': true;',
      },
    ],
  },
  {
    name: 'backup-trusts-own-clock',
    bug: 'a backup command dates the backup by its own clock, however wrong it is',
    repeats: 'retention that depends on the clock of a client',
    patches: [
      {
        file: 'src/backup/repository/backup-source.ts',
        was: 'clockMs: () => backupTimeMs(client, reach),',
        becomes: 'clockMs: async () => undefined,',
      },
    ],
  },
];

export const brokenBackups: readonly BrokenVersion[] = bugs.map((bug) => ({ ...bug, profile: 'backups' }));
