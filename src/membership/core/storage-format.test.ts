/**
 * A randomized model of nodes that change releases, lose their disks and receive gossip late. No node may ever receive a record
 * that it can't read. Omitting any one rule must violate this invariant.
 */

import { expect, test } from 'vitest';
import { SeededRandom } from '../../../test/support/fakes/seeded-random.ts';
import { baseFormat } from '../../core/format-numbers.ts';
import { encodeFormatEntry, formatsIn, nextFormats } from './storage-format.ts';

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
  const members = Array.from({ length: count }, (): Member => empty(count, baseFormat));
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
      const reads = baseFormat + random.below(3);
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
      members[at] = { ...empty(count, baseFormat + random.below(3)), generation: generation + 1 };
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
      const { holds, writes } = nextFormats(member, others);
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
  const formats = { holds: baseFormat, writes: baseFormat, newest: baseFormat };
  return { generation: 1, reads, ...formats, heard: new Array(count).fill(undefined) };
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

const formats = (reads: number, holds = 14, writes = 14) => ({ reads, holds, writes });

test.each([
  ['there is no other member', [], 16, 16],
  ['a member runs the previous release', [formats(16), formats(14, 1, 1)], 14, 14],
  ['every member reads the format', [formats(16), formats(17)], 16, 14],
  ['a member is down', [formats(16), formatsIn('16 1 14', undefined)], 14, 14],
  ['one member has the format', [formats(16, 16), formats(16)], 16, 14],
  ['all members have the format', [formats(16, 16), formats(16, 16)], 16, 16],
  ['a member that is down has written the format', [formatsIn('16 1 16', undefined)], 16, 16],
  ['a member writes a format that this release lacks', [formats(17, 17, 17), formats(14)], 14, 14],
])('the next formats if %s', (_, others, holds, writes) => {
  expect(nextFormats(formats(16), others)).toEqual(formats(16, holds, writes));
});

test("only the gossip entry of the current process shows a store's format", () => {
  const holds = (entry: string | undefined) => formatsIn(entry, { reads: 16, generation: 7 }).holds;
  const entries = [encodeFormatEntry(16, 7, 14), encodeFormatEntry(16, 6, 14), undefined, 'two'];
  expect(entries.map(holds)).toEqual([16, 14, 14, 14]);
});
