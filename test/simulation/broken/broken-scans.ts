/** Bugs of scans. */

import type { BrokenVersion } from './broken-version.ts';

const bugs: readonly Omit<BrokenVersion, 'profile'>[] = [
  {
    name: 'pages-joined-too-far',
    bug: 'keys are answered beyond the end of the shortest page, where another replica may hold more',
    repeats: 'a merge of sorted pages that takes an empty rest for the end',
    patches: [
      {
        file: 'src/core/scan/joined-pages.ts',
        was: 'const through = shortest([first, ...others], order);',
        becomes: 'const through = shortest([first], order);',
      },
    ],
  },
  {
    name: 'scan-overlooks-writes-under-way',
    bug: 'a replica says that its tree stands for what it lists, while writes that the tree counts are on their way to the disk',
    repeats: 'a snapshot that does not wait for the log',
    patches: [
      {
        file: 'src/scan/partition-pages.ts',
        was: 'for (const _ of replica.changesIn(partition)) return undefined;',
        becomes: '',
      },
    ],
  },
  {
    name: 'tree-read-after-the-walk',
    bug: 'a replica tells the hash of its tree as it is after the walk, which has not met what came meanwhile',
    repeats: 'a checksum of a later state than the one that was copied',
    patches: [
      {
        file: 'src/scan/partition-pages.ts',
        was: 'return pages;',
        // The walk of a simulated disk takes no time.
        becomes:
          'await new Promise((resolve) => this.#deps.env.timers.after(20, resolve)); return pages.map((page, at) => ({ ...page, hash: page.hash && this.#hashes(request)[at] }));',
      },
    ],
  },
  {
    name: 'token-forgets-its-key',
    bug: 'a scan that goes on begins with the next partition',
    repeats: 'cursors that name a place in one node, and are used on another',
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
    bug: 'only keys that all replicas hold alike are answered',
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
    bug: 'the pages of a scan in descending order are joined as if their keys ascended',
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
    bug: 'a scan in descending order goes on with the keys above the last one that it has answered',
    repeats: 'cursors that do not know their direction',
    patches: [
      {
        file: 'src/core/scan/key-range.ts',
        was: 'if (range.reverse === true) return { ...range, to: compareBytes(recordKey, to) < 0 ? recordKey : to };',
        becomes: '',
      },
    ],
  },
];

const deletesWithoutContext: BrokenVersion = {
  name: 'range-deleted-without-context',
  bug: 'a deletion of a range deletes whatever a key holds by then, and not what was read',
  repeats: 'clean-up jobs that list first and delete by name later',
  profile: 'range-deletes',
  patches: [
    {
      file: 'src/api/scan/delete-range.ts',
      was: "causality: { $case: 'context', value: context },",
      becomes: '',
    },
  ],
};

export const brokenScans: readonly BrokenVersion[] = [
  ...bugs.map((bug): BrokenVersion => ({ ...bug, profile: 'scans' })),
  deletesWithoutContext,
];
