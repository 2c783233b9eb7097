import { expect, test } from 'vitest';
import { compareBytes } from '../bytes.ts';
import { keyRanges } from './bucket-ranges.ts';
import { recordKeyOf } from './record-key.ts';

const buckets = ['locks', 'carts', 'lock', 'lock-2', 'users'];
const keys = buckets.flatMap((bucket) =>
  [1, 255].map((byte) => ({ bucket, recordKey: recordKeyOf(bucket, Uint8Array.of(byte)) })),
);

test('the ranges cover exactly the wanted keys from the start key, without overlap', () => {
  for (let choice = 0; choice < 2 ** buckets.length; choice++) {
    const isWanted = (bucket: string) => (choice & (1 << buckets.indexOf(bucket))) !== 0;
    for (const start of [new Uint8Array(0), ...keys.map(({ recordKey }) => recordKey)]) {
      const ranges = keyRanges(buckets, isWanted, start);
      for (const { bucket, recordKey } of keys) {
        const holding = ranges.filter(
          ({ from, to }) => compareBytes(from, recordKey) <= 0 && compareBytes(recordKey, to) < 0,
        );
        expect(holding.length).toBe(isWanted(bucket) && compareBytes(start, recordKey) <= 0 ? 1 : 0);
      }
    }
  }
});

test('adjacent buckets share a range', () => {
  expect(keyRanges(buckets, () => true, new Uint8Array(0))).toHaveLength(1);
  expect(keyRanges(buckets, (bucket) => bucket !== 'lock', new Uint8Array(0))).toHaveLength(2);
});
