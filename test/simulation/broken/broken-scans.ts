/** Bugs in scans. */

import type { BrokenVersion } from './broken-version.ts';

const bugs: readonly Omit<BrokenVersion, 'profile'>[] = [
  {
    name: 'pages-joined-too-far',
    bug: 'a scan returns keys past the end of the shortest page, where another replica may have more',
    repeats: 'merges of sorted pages that mistake the end of a page for the end of the data',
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
    patches: [
      {
        file: 'src/scan/partition-pages.ts',
        was: 'return pages;',
        // Walking a simulated disk takes no time, so add a delay.
        becomes:
          'await new Promise((resolve) => this.#deps.env.timers.after(20, resolve)); return pages.map((page, at) => ({ ...page, hash: page.hash && this.#hashes(request)[at] }));',
      },
    ],
  },
  {
    name: 'token-forgets-its-key',
    bug: 'a resumed scan skips to the next partition',
    repeats: 'cursors that are specific to one node, but used on another',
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
