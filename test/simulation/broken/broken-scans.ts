/** Bugs in scans. */

import type { BrokenVersion } from './broken-version.ts';

const bugs: readonly Omit<BrokenVersion, 'profile'>[] = [
  {
    name: 'pages-joined-too-far',
    bug: 'a scan returns keys past the end of the shortest page, where another replica may have more',
    repeats: 'merges of sorted pages that mistake the end of a page for the end of the data',
    caughtBy: 'test/property/joined-pages.test.ts',
    patches: [
      {
        file: 'src/scan/core/joined-pages.ts',
        was: 'const through = shortest([first, ...others], order);',
        becomes: 'const through = shortest([first], order);',
      },
    ],
  },
  {
    name: 'scan-overlooks-writes-under-way',
    bug: 'a replica claims that its Merkle tree matches its listing, while writes in the tree are still in flight to disk',
    repeats: 'a snapshot that does not wait for the log',
    caughtBy: 'src/scan/partition-pages.test.ts',
    patches: [
      {
        file: 'src/scan/partition-pages.ts',
        was: ', ...replica.pendingPartitions()',
        becomes: '',
      },
    ],
  },
  {
    name: 'tree-read-after-the-walk',
    bug: 'a replica reports its tree hash from after the walk, which missed concurrent writes',
    repeats: 'a checksum of a later state than the one that was copied',
    caughtBy: 'src/scan/partition-pages.test.ts',
    patches: [
      {
        file: 'src/scan/partition-pages.ts',
        was: 'return pages;',
        becomes:
          'return pages.map((page, at) => ({ ...page, hash: page.hash && this.#hashes(request)[at] }));',
      },
    ],
  },
  {
    name: 'token-forgets-its-key',
    bug: 'a resumed scan skips to the next partition',
    repeats: 'cursors that are specific to one node, but used on another',
    caughtBy: 'test/property/scan.test.ts',
    patches: [
      {
        file: 'src/scan/range-scan.ts',
        was: 'let following: number = from.partition;',
        becomes: 'let following: number = from.partition + (from.after === undefined ? 0 : 1);',
      },
    ],
  },
  {
    name: 'differing-keys-left-out',
    bug: 'a scan returns only the keys on which all replicas agree',
    repeats: 'Cassandra: range reads without read repair',
    caughtBy: 'test/property/scan.test.ts',
    patches: [
      {
        file: 'src/scan/partition-scan.ts',
        was: '} else if (joined.mayBeLive || withDeleted) {',
        becomes: '} else if (withDeleted) {',
      },
    ],
  },
  {
    name: 'reverse-pages-joined-upwards',
    bug: 'the pages of a descending scan are merged in ascending order',
    repeats: 'iterators that compare in one direction only',
    caughtBy: 'test/property/scan.test.ts',
    patches: [
      {
        file: 'src/scan/partition-scan.ts',
        was: 'joinPages(first, others, orderOf(range));',
        becomes: 'joinPages(first, others);',
      },
    ],
  },
  {
    name: 'reverse-scan-goes-on-upwards',
    bug: 'a descending scan resumes with the keys above the last one returned',
    repeats: 'cursors that do not record their direction',
    patches: [
      {
        file: 'src/core/layout/key-range.ts',
        was: 'if (range.reverse === true) return { ...range, to: compareBytes(recordKey, to) < 0 ? recordKey : to };',
        becomes: '',
      },
    ],
  },
  {
    name: 'nodes-merged-too-far',
    bug: 'an ordered scan returns keys past the end of the shortest page',
    repeats: 'merges that mistake the end of a page for the end of the data',
    patches: [
      {
        file: 'src/scan/core/merged-rows.ts',
        was: 'order(through, nearest) < 0',
        becomes: 'order(through, nearest) > 0',
      },
    ],
  },
  {
    name: 'resumed-scan-repeats-folder',
    bug: 'a scan that resumes after a folder continues inside it',
    repeats: 'S3 clones whose marker ignores the delimiter',
    patches: [
      {
        file: 'src/scan/core/folders.ts',
        was: 'return isFolder(rule, row) ? rangeAfterFolder(range, row) : rangeAfter(range, row);',
        becomes: 'return rangeAfter(range, row);',
      },
    ],
  },
  {
    name: 'doubtful-keys-left-out',
    bug: 'an ordered scan returns only the keys on which all replicas agree',
    repeats: 'Cassandra: range reads without read repair',
    patches: [
      {
        file: 'src/scan/ordered-scan.ts',
        was: "(verdict === 'dead' || isCollected)",
        becomes: "(verdict !== 'live' || isCollected)",
      },
    ],
  },
  {
    name: 'one-replica-lists-a-key',
    bug: 'a key or folder is listed because one replica has a value for it',
    repeats: 'secondary indexes that are read from a single replica',
    caughtBy: 'test/simulation/scenarios/ordered-scan.test.ts',
    patches: [
      {
        file: 'src/scan/core/merged-rows.ts',
        was: "state === 'unknown' || rows.length !== replicas",
        becomes: "state === 'unknown'",
      },
    ],
  },
  {
    name: 'first-key-decides-folder',
    bug: 'a folder is dropped because its first key turns out to be deleted',
    repeats: 'skip scans that trust the first entry',
    caughtBy: 'test/simulation/scenarios/ordered-scan.test.ts',
    patches: [
      {
        file: 'src/scan/ordered-scan.ts',
        was: 'while (!scan.isDone) { const [first] = await scan.next();',
        becomes: 'for (let once = 0; once < 1; once++) { const [first] = await scan.next();',
      },
    ],
  },
  {
    name: 'uncommitted-value-listed',
    bug: 'a linearizable key is listed because two replicas have different values',
    repeats: 'dirty reads through an index',
    caughtBy: 'test/simulation/scenarios/ordered-scan.test.ts',
    patches: [
      {
        file: 'src/scan/core/merged-rows.ts',
        was: "if (row.proof !== proof) verdict = 'unproven';",
        becomes: '',
      },
    ],
  },
  {
    name: 'index-misses-deletion',
    bug: 'a deletion leaves the index entry of its value',
    repeats: 'secondary indexes that are updated only by inserts',
    patches: [
      {
        file: 'src/storage/core/index-entry.ts',
        was: 'before.kind === after.kind && before.expiresAt',
        becomes: 'before.expiresAt',
      },
    ],
  },
  {
    name: 'index-in-own-batch',
    bug: 'an index entry is not atomic with its record',
    repeats: 'indexes that a crash leaves behind their table',
    patches: [
      {
        file: 'src/storage/engines/group-commit.ts',
        was: 'if (paired !== undefined) this.#append(batch, paired);',
        becomes: 'if (paired !== undefined) this.#append(this.#openBatch(), paired);',
      },
    ],
  },
  {
    name: 'moved-keys-stay-indexed',
    bug: 'a partition that leaves the node keeps its index entries',
    repeats: 'orphaned index entries after a range deletion',
    caughtBy: 'test/simulation/scenarios/ordered-scan.test.ts',
    patches: [
      {
        file: 'src/storage/stores/record-store.ts',
        was: 'range, unindex);',
        becomes: 'range);',
      },
    ],
  },
  {
    name: 'build-overwrites-newer-entry',
    bug: 'the build of the index overwrites the entry of a concurrent write',
    repeats: 'online index builds that race with writes',
    caughtBy: 'src/storage/stores/key-index.test.ts',
    patches: [
      {
        file: 'src/storage/stores/key-index.ts',
        was: '!changed.has(uncachedNameOf(recordKey)) &&',
        becomes: '',
      },
    ],
  },
];

const deletesWithoutContext: BrokenVersion = {
  name: 'range-deleted-without-context',
  bug: 'a range delete removes the current value of a key instead of the versions that it read',
  repeats: 'cleanup jobs that list first and delete by name later',
  profile: 'range-deletes',
  patches: [
    {
      file: 'src/scan/api/delete-range.ts',
      was: "causality: { $case: 'context', value: context },",
      becomes: '',
    },
  ],
};

export const brokenScans: readonly BrokenVersion[] = [
  ...bugs.map((bug): BrokenVersion => ({ ...bug, profile: 'scans' })),
  deletesWithoutContext,
];
