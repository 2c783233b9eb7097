import fc from 'fast-check';
import { expect, test } from 'vitest';
import { compareBytes } from '../bytes.ts';
import { endOfGroup, firstOfGroups, groupsOf, isInRange, isWithinKeyGroup, rangeAfter } from './key-range.ts';
import { groupedRecordKeyOf, recordKeyOf, splitRecordKey } from './record-key.ts';

const bytes = fc.uint8Array({ minLength: 1, maxLength: 2 });

test('finds every group with a live key exactly once, for any page size', () => {
  fc.assert(
    fc.property(
      fc.array(fc.record({ group: bytes, key: fc.uint8Array({ maxLength: 2 }), isLive: fc.boolean() })),
      fc.infiniteStream(fc.integer({ min: 1, max: 5 })),
      (keys, sizes) => {
        const byName = new Map(
          keys.map(({ group, key, isLive }) => {
            const recordKey = groupedRecordKeyOf('shop', group, key);
            return [Buffer.from(recordKey).toString('hex'), { recordKey, isLive }];
          }),
        );
        const all = [...byName.values()].sort((a, b) => compareBytes(a.recordKey, b.recordKey));
        const found: string[] = [];
        const nameOf = (recordKey: Uint8Array): string =>
          Buffer.from(splitRecordKey(recordKey).group ?? []).toString('hex');
        let range = groupsOf('shop');
        for (;;) {
          const rest = all.filter(({ recordKey }) => isInRange(range, recordKey));
          const page = rest.slice(0, sizes.next().value);
          const end = page.length < rest.length ? page.at(-1)?.recordKey : undefined;
          const part = firstOfGroups(
            page.filter(({ isLive }) => isLive),
            end,
          );
          found.push(...part.found.map(({ recordKey }) => nameOf(recordKey)));
          if (part.through === undefined) break;
          range = rangeAfter(range, part.through);
        }
        const live = all.filter(({ isLive }) => isLive).map(({ recordKey }) => nameOf(recordKey));
        expect(found).toEqual([...new Set(live)]);
      },
    ),
  );
});

test('the range of groups excludes ungrouped keys, and the end of a group belongs to that group', () => {
  const range = groupsOf('shop');
  expect(isWithinKeyGroup(range)).toBe(false);
  expect(isInRange(range, recordKeyOf('shop', new Uint8Array(1_024).fill(0xff)))).toBe(false);
  expect(isInRange(range, groupedRecordKeyOf('shop', Uint8Array.of(0), new Uint8Array()))).toBe(true);
  const end = endOfGroup(groupedRecordKeyOf('shop', Uint8Array.of(7), Uint8Array.of(1)));
  expect(splitRecordKey(end).group).toEqual(Uint8Array.of(7));
});
