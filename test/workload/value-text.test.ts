import { expect, test } from 'vitest';
import { valueBytes, valueText } from './value-text.ts';

test('a value of any length decodes to its text', () => {
  for (const length of [0, 1, 8, 9, 12, 13, 14, 300, 6_000]) {
    const data = valueBytes('c1/17', length);
    expect(valueText(data)).toBe('c1/17');
    expect(data.length).toBe(length < 9 ? 5 : length);
  }
});

test('detects corruption, truncation and the padding of another value', () => {
  const data = valueBytes('c1/17', 600);
  for (const at of [0, 4, 7, 100, 599]) {
    const corrupt = Uint8Array.from(data);
    corrupt[at] = (corrupt[at] as number) ^ 1;
    expect(valueText(corrupt)).not.toBe('c1/17');
  }
  expect(valueText(data.subarray(0, 500))).not.toBe('c1/17');
  const mixed = Uint8Array.from(data);
  mixed.set(data.subarray(0, 256), 256);
  expect(valueText(mixed)).not.toBe('c1/17');
});

test('returns unrecognized bytes unchanged', () => {
  expect(valueText(Buffer.from('hello'))).toBe('hello');
  expect(valueText(new Uint8Array())).toBe('');
});
