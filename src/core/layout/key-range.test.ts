import fc from 'fast-check';
import { expect, test } from 'vitest';
import { compareBytes } from '../bytes.ts';
import {
  allKeys,
  isInRange,
  isWithinKeyGroup,
  rangeAfter,
  rangeThrough,
  recordRangeOf,
} from './key-range.ts';
import { groupedRecordKeyOf, recordKeyOf } from './record-key.ts';

/** A small alphabet that includes 0xff, so that prefixes and bounds often match keys. */
const bytes = fc
  .array(fc.constantFrom(0, 1, 97, 254, 255), { maxLength: 4 })
  .map((all) => Uint8Array.from(all));
const keys = bytes.filter(({ length }) => length > 0);

test('a record is in the range exactly when its key meets all bounds', () => {
  fc.assert(
    fc.property(keys, bytes, bytes, bytes, (key, prefix, start, end) => {
      const isMeant =
        compareBytes(key.subarray(0, prefix.length), prefix) === 0 &&
        compareBytes(start, key) <= 0 &&
        (end.length === 0 || compareBytes(key, end) < 0);
      expect(isInRange(recordRangeOf('b', { prefix, start, end }), recordKeyOf('b', key))).toBe(isMeant);
    }),
  );
});

test('keys of other buckets are never in the range', () => {
  fc.assert(
    fc.property(keys, bytes, (key, prefix) => {
      const range = recordRangeOf('b', { ...allKeys, prefix });
      for (const other of ['a', 'b.', 'b0', 'ba', 'c'])
        expect(isInRange(range, recordKeyOf(other, key))).toBe(false);
    }),
  );
});

test('a record key splits its range in two', () => {
  fc.assert(
    fc.property(keys, keys, (at, key) => {
      const range = recordRangeOf('b', allKeys);
      const [middle, recordKey] = [recordKeyOf('b', at), recordKeyOf('b', key)];
      const isBehind = compareBytes(key, at) > 0;
      expect(isInRange(rangeAfter(range, middle), recordKey)).toBe(isBehind);
      expect(isInRange(rangeThrough(range, middle), recordKey)).toBe(!isBehind);
    }),
  );
});

test('a group range covers only that group, and an unbounded range covers the whole bucket', () => {
  fc.assert(
    fc.property(keys, keys, bytes, bytes, (group, other, key, prefix) => {
      const range = recordRangeOf('b', { ...allKeys, group, prefix });
      const isMeant = compareBytes(key.subarray(0, prefix.length), prefix) === 0;
      expect(isInRange(range, groupedRecordKeyOf('b', group, key))).toBe(isMeant);
      const isSame = compareBytes(group, other) === 0;
      expect(isInRange(range, groupedRecordKeyOf('b', other, key))).toBe(isMeant && isSame);
      expect(isInRange(range, recordKeyOf('b', key))).toBe(false);
      expect([range, recordRangeOf('b', allKeys)].map(isWithinKeyGroup)).toEqual([true, false]);
      expect(isInRange(recordRangeOf('b', allKeys), groupedRecordKeyOf('b', group, key))).toBe(true);
      const without = recordRangeOf('b', { ...allKeys, group: new Uint8Array(0) });
      expect(isInRange(without, groupedRecordKeyOf('b', group, key))).toBe(false);
    }),
  );
});
