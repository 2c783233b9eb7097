import { expect, test } from 'vitest';
import { number64, readNumber64 } from './number64.ts';

test('each number gets its own big-endian bytes', () => {
  const numbers = [258, 2 ** 32, Number.MAX_SAFE_INTEGER];
  const encoded = numbers.map(number64);
  expect(encoded.map(readNumber64)).toEqual(numbers);
  expect(encoded[0]).toEqual(Uint8Array.of(0, 0, 0, 0, 0, 0, 1, 2));
});
