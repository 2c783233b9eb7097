/**
 * A randomized model of nodes that change releases, lose their disks and receive gossip late. No node may ever receive a record
 * that it can't read. Omitting any one rule must violate this invariant.
 */

import { expect, test } from 'vitest';
import { SeededRandom } from '../../../test/support/fakes/seeded-random.ts';
import { encodeFormatEntry, formatsIn, impliedFormat, nextFormats } from './storage-format.ts';

type Rule = 'held-by-all' | 'refuse-older' | 'adopt' | 'cut-older' | 'refuse-directory';

interface Member {
  /** Increases with every start. */
  generation: number;
  /** The newest format that the running release reads, or 0 if the node is down. */
  reads: number;
  holds: number;
  writes: number;
  /** The format of the newest record in the store. */
  newest: number;
  /** The gossip entries received from the other nodes, which may be stale. */
  readonly heard: (string | undefined)[];
}

/** Returns the number of steps until a node receives a record that it can't read, or `undefined` if that never happens. */
function run(seed: number, without: Rule | undefined): number | undefined {
  const random = new SeededRandom(seed);
  const count = random.between(2, 4);
  const members = Array.from({ length: count }, (): Member => empty(count, 1));
  const links = new Set<string>();
  const linkOf = (a: number, b: number): string => `${Math.min(a, b)} ${Math.max(a, b)}`;
  const isIncompatible = (a: Member, b: Member): boolean => a.holds > b.reads || b.holds > a.reads;
  const raise = (at: number, format: number): void => {
    const member = members[at] as Member;
    member.holds = format;
    if (without === 'cut-older') return;
    members.forEach((other, index) => {
      if (isIncompatible(member, other)) links.delete(linkOf(at, index));
    });
  };
  const stop = (at: number): void => {
    for (let other = 0; other < count; other++) links.delete(linkOf(at, other));
  };
  const steps: ((at: number, other: number) => boolean)[] = [
    // Restart with the same or a different release.
    (at) => {
      if (random.percent(70)) return false;
      stop(at);
      const member = members[at] as Member;
      const reads = random.between(1, 3);
      if (member.holds > reads && without !== 'refuse-directory') {
        member.reads = 0;
        return false;
      }
      member.reads = reads;
      member.generation++;
      member.heard.fill(undefined);
      return member.newest > reads;
    },
    // Replace the disk with an empty one.
    (at) => {
      if (random.percent(80)) return false;
      stop(at);
      const { generation } = members[at] as Member;
      members[at] = { ...empty(count, random.between(1, 3)), generation: generation + 1 };
      return false;
    },
    // Perform a handshake.
    (at, other) => {
      const [a, b] = [members[at] as Member, members[other] as Member];
      if (a.reads === 0 || b.reads === 0) return false;
      if (isIncompatible(a, b) && without !== 'refuse-older') return false;
      links.add(linkOf(at, other));
      if (without === 'adopt') return false;
      if (a.holds < b.holds) raise(at, b.holds);
      if (b.holds < a.holds) raise(other, a.holds);
      return false;
    },
    // Receive gossip and act on it.
    (at, other) => {
      const [a, b] = [members[at] as Member, members[other] as Member];
      if (a.reads === 0 || !links.has(linkOf(at, other))) return false;
      a.heard[other] = encodeFormatEntry(b.holds, b.generation, b.writes);
      return false;
    },
    (at) => {
      const member = members[at] as Member;
      if (member.reads === 0) return false;
      const others = members.flatMap((running, other) =>
        other === at
          ? []
          : formatsIn(member.heard[other], links.has(linkOf(at, other)) ? running : undefined),
      );
      const { holds, writes } = nextFormats(member, [1, 2, 3], others);
      if (holds > member.holds) raise(at, holds);
      member.writes = without === 'held-by-all' ? holds : writes;
      return false;
    },
    // Write a record.
    (at) => {
      const member = members[at] as Member;
      if (member.reads > 0) member.newest = Math.max(member.newest, member.writes);
      return false;
    },
    // Replicate a record.
    (at, other) => {
      const [a, b] = [members[at] as Member, members[other] as Member];
      if (a.reads === 0 || b.reads === 0 || !links.has(linkOf(at, other))) return false;
      b.newest = Math.max(b.newest, a.newest);
      return a.newest > b.reads;
    },
  ];
  for (let step = 1; step <= 400; step++) {
    const at = random.below(count);
    const other = (at + random.between(1, count - 1)) % count;
    if (random.pick(steps)(at, other)) return step;
  }
  return undefined;
}

function empty(count: number, reads: number): Member {
  return { generation: 1, reads, holds: 1, writes: 1, newest: 1, heard: new Array(count).fill(undefined) };
}

const seeds = Array.from({ length: 5_000 }, (_, index) => index + 1);

test('no node is sent a record that it cannot read', { tags: 'gate' }, () => {
  for (const seed of seeds) expect(run(seed, undefined), `seed ${seed}`).toBeUndefined();
});

test.each(['held-by-all', 'refuse-older', 'adopt', 'cut-older', 'refuse-directory'] as const)(
  'omitting the rule %s violates the invariant',
  (rule) => {
    expect(seeds.some((seed) => run(seed, rule) !== undefined)).toBe(true);
  },
);

const formats = (reads: number, holds = 1, writes = 1) => ({ reads, holds, writes });

test.each([
  ['nothing needs a format', [], [formats(14)], 1, 1],
  ['every member reads a wanted format', [5], [formats(5), formats(14)], 5, 1],
  ['a member reads only one of two wanted formats', [5, 14], [formats(13)], 5, 1],
  ['a member is down', [5], [formats(14), formatsIn('5 1', undefined)], 1, 1],
  ['one member has a format', [], [formats(14, 8), formats(14)], 8, 1],
  ['all members have a format', [], [formats(14, 8), formats(14, 11)], 11, 8],
  ['a member that is down has written a format', [], [formatsIn('8 1 8', undefined)], 8, 8],
  ['a member writes a format that this release lacks', [], [formats(15, 15, 15)], 1, 1],
])('the next formats if %s', (_, wanted, others, holds, writes) => {
  expect(nextFormats(formats(14), wanted, others)).toEqual(formats(14, holds, writes));
});

test("only the gossip entry of the current process shows a store's format", () => {
  const holds = (entry: string | undefined) => formatsIn(entry, { reads: 14, generation: 7 }).holds;
  expect([encodeFormatEntry(2, 7), encodeFormatEntry(2, 6), undefined, 'two'].map(holds)).toEqual([
    2, 1, 1, 1,
  ]);
});

test.each([
  ['undecided', ['native', undefined], 13],
  ['native', ['undecided'], 13],
  ['native', [undefined, undefined], 1],
  ['native', ['native', 'upgraded'], 1],
  ['upgraded', ['native', 'native'], 1],
  ['undecided', ['undecided'], 1],
])('a store that is %s among %j has format %i from its founding', (own, others, format) => {
  expect(impliedFormat(own, others)).toBe(format);
});
