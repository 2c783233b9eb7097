import fc from 'fast-check';
import { expect, test } from 'vitest';
import { compareBytes } from '../bytes.ts';
import {
  bucketNameLengthMax,
  groupedRecordKeyOf,
  isBucketName,
  placingPart,
  readRecordKey,
  recordKeyOf,
  recordKeysOf,
  splitRecordKey,
} from './record-key.ts';

const bucketNames = fc.stringMatching(/^[a-z0-9_.-]{1,64}$/);

test('a record key round-trips', () => {
  fc.assert(
    fc.property(bucketNames, fc.uint8Array({ maxLength: 100 }), (bucket, key) => {
      expect(isBucketName(bucket)).toBe(true);
      expect(splitRecordKey(recordKeyOf(bucket, key))).toEqual({ bucket, key });
    }),
  );
});

test('returns undefined for bytes that are not a record key', () => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 80 }), (bytes) => {
      const name = readRecordKey(bytes);
      if (name !== undefined) expect(recordKeyOf(name.bucket, name.key)).toEqual(bytes);
    }),
  );
  const ascii = (text: string): Uint8Array => Uint8Array.from(text, (character) => character.charCodeAt(0));
  for (const text of ['', 'bucket', '\0key', 'Bucket\0key', `${'b'.repeat(bucketNameLengthMax + 1)}\0key`]) {
    expect(readRecordKey(ascii(text))).toBeUndefined();
  }
  expect(() => splitRecordKey(ascii('bucket'))).toThrow('record key');
  expect(readRecordKey(ascii(`${'b'.repeat(bucketNameLengthMax)}\0`))?.key).toEqual(new Uint8Array(0));
});

test('rejects invalid bucket names', () => {
  const names = ['', 'B', 'a/b', 'ü', 'a\0b', 'b'.repeat(65)];
  expect(names.filter(isBucketName)).toEqual([]);
  for (const name of names) expect(() => recordKeyOf(name, new Uint8Array(1))).toThrow('bucket name');
});

const few = fc.array(fc.constantFrom(0, 1, 2, 97, 255), { maxLength: 4 }).map((all) => Uint8Array.from(all));
const groups = few.filter(({ length }) => length > 0);

test('a grouped key round-trips and never collides with another key', () => {
  fc.assert(
    fc.property(groups, few, groups, few, (group, key, otherGroup, otherKey) => {
      const recordKey = groupedRecordKeyOf('b', group, key);
      expect(splitRecordKey(recordKey)).toEqual({
        bucket: 'b',
        key: new Uint8Array(0),
        group,
        groupKey: key,
      });
      const isSame = compareBytes(group, otherGroup) === 0 && compareBytes(key, otherKey) === 0;
      expect(compareBytes(recordKey, groupedRecordKeyOf('b', otherGroup, otherKey)) === 0).toBe(isSame);
      expect(compareBytes(recordKey, recordKeyOf('b', key))).not.toBe(0);
    }),
  );
});

test('grouped keys sort by their bytes, are placed by their group, and fall in the range of their bucket', () => {
  fc.assert(
    fc.property(groups, few, few, (group, key, other) => {
      const [one, two] = [groupedRecordKeyOf('b', group, key), groupedRecordKeyOf('b', group, other)];
      expect(Math.sign(compareBytes(one, two))).toBe(Math.sign(compareBytes(key, other)));
      expect(placingPart(one)).toEqual(placingPart(two));
      const { from, to } = recordKeysOf('b');
      expect([compareBytes(from, one) < 0, compareBytes(one, to) < 0]).toEqual([true, true]);
      expect(placingPart(recordKeyOf('b', key))).toEqual(recordKeyOf('b', key));
    }),
  );
});

test('rejects a record key with a truncated group', () => {
  const recordKey = groupedRecordKeyOf('b', Uint8Array.of(1, 2, 3), new Uint8Array(0));
  expect(readRecordKey(recordKey)).toBeDefined();
  for (let length = 0; length < recordKey.length; length++)
    expect(readRecordKey(recordKey.subarray(0, length))).toBeUndefined();
});
