import { expect, test } from 'vitest';
import { ByteReader, ByteWriter, varintLength } from './binary.ts';

/** The definition of a varint, without the limits of a number. */
function encoded(value: bigint): number[] {
  return value < 0x80n ? [Number(value)] : [Number(value % 0x80n) + 0x80, ...encoded(value / 0x80n)];
}

const read = (bytes: number[]): number => new ByteReader(Uint8Array.from(bytes)).varint();

test('a varint has the same bytes around every power of two', () => {
  for (let bits = 0; bits <= 53; bits++)
    for (const value of [2 ** bits - 1, 2 ** bits, 2 ** bits + 1].filter(Number.isSafeInteger)) {
      const writer = new ByteWriter(varintLength(value));
      writer.varint(value);
      expect([...writer.bytes]).toEqual(encoded(BigInt(value)));
      expect(read([...writer.bytes])).toBe(value);
    }
});

test('a varint must be complete, minimal and below 2^53', () => {
  expect(() => read([0x80])).toThrow('truncated');
  expect(() => read([0x81, 0])).toThrow('not minimally encoded');
  for (const value of [2n ** 53n, 2n ** 56n]) expect(() => read(encoded(value))).toThrow('exceeds 53 bits');
});
