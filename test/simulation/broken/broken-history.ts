/** Bugs that let a lock or a revision mean two things: expiry by the wall clock, and restores that reuse history. */

import type { BrokenVersion } from './broken-version.ts';

const expiry = 'src/core/linearizable/expiry.ts';

export const brokenHistory: readonly BrokenVersion[] = [
  {
    name: 'clock-step-frees-lock',
    bug: 'a lock expires as soon as the wall clock passes its expiration time',
    repeats: 'locks in Redis after a forward clock step',
    profile: 'locks',
    patches: [
      {
        file: expiry,
        was: 'Math.max(expiresAt - nowMicros, leaseMicrosMax - ageMicros)',
        becomes: 'expiresAt - nowMicros',
      },
    ],
  },
  {
    name: 'clock-step-keeps-lock',
    bug: 'a lock does not expire until the wall clock passes its expiration time',
    repeats: 'leases that outlive their holder after a backward clock step',
    profile: 'locks',
    patches: [
      {
        file: expiry,
        was: 'expiresAt - writtenAt - ageMicros,',
        becomes: 'Math.max(expiresAt - nowMicros, expiresAt - writtenAt - ageMicros),',
      },
    ],
  },
  {
    name: 'restore-reuses-revisions',
    bug: 'restored keys get revisions that the source cluster has already used',
    repeats: 'revisions that go back after an etcd snapshot restore',
    profile: 'restores',
    patches: [
      {
        file: 'src/transfer/import-records.ts',
        was: 'await this.#deps.revisions.pass(',
        becomes: 'void (',
      },
    ],
  },
  {
    name: 'absent-key-matches-old-revision',
    bug: 'a key of a recreated bucket matches a revision from the deleted bucket',
    repeats: 'the ABA problem with version numbers that start over',
    profile: 'restores',
    patches: [
      {
        file: 'src/linearizable/core/key-request.ts',
        was: 'return condition.revision === revision;',
        becomes:
          'return condition.revision === revision || (isRevisionFloor(revision) && condition.revision < revision);',
      },
    ],
  },
  {
    name: 'watch-resumes-in-recreated-bucket',
    bug: 'a watch resumes in a recreated bucket without a gap',
    repeats: 'Kubernetes caches that stay stale after an etcd restore',
    profile: 'restores',
    patches: [
      {
        file: 'src/watch/followed-plan.ts',
        was: 'return this.#deps.layout.deletedBy(this.bucket) > mapVersion;',
        becomes: 'return false;',
      },
    ],
  },
];
