import fc from 'fast-check';
import { expect, test } from 'vitest';
import { bytesOfHex, hexDump, hexOf, prettyJson } from './values.ts';

test('indents JSON as JSON.stringify does', () => {
  fc.assert(
    fc.property(fc.jsonValue({ maxDepth: 5 }), (value) => {
      expect(prettyJson(JSON.stringify(value, null, '\t'))).toBe(JSON.stringify(value, null, 2));
    }),
  );
});

test('keeps big numbers, escapes and duplicate names', () => {
  expect(prettyJson('{"a":12345678901234567890,"a":1.0e400,"\\u0062":[ ]}')).toBe(
    '{\n  "a": 12345678901234567890,\n  "a": 1.0e400,\n  "\\u0062": []\n}',
  );
});

test('the output for deeply nested JSON grows linearly', () => {
  expect(prettyJson('['.repeat(5000) + ']'.repeat(5000)).length).toBeLessThan(400_000);
});

test('converts bytes to hex and back', () => {
  fc.assert(
    fc.property(fc.uint8Array(), (bytes) => void expect(bytesOfHex(hexOf(bytes, ' '))).toEqual(bytes)),
  );
  expect(['abc', 'zz'].map(bytesOfHex)).toEqual([undefined, undefined]);
  expect(hexDump(Uint8Array.of(0x68, 0x69, 0xff))).toBe('00000  68 69 ff                 hi.');
});
