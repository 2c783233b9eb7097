import { crc32 as crc32OfNode } from 'node:zlib';
import { expect, test } from 'vitest';
import { crc32 } from './crc32.ts';

test('matches the checksum of stored data for any length and offset', () => {
  for (const length of [0, 1, 39, 40, 41, 511, 512, 513, 4_096, 100_000]) {
    const bytes = Uint8Array.from(
      { length: length + 3 },
      (_, index) => (index * 31 + length) & 0xff,
    ).subarray(3);
    for (const start of [0, 1, 0x7fff_ffff, 0xffff_ffff])
      expect(crc32(bytes, start)).toBe(crc32OfNode(bytes, start));
  }
  expect(crc32(new TextEncoder().encode('123456789'))).toBe(0xcbf43926);
});
