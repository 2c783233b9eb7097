import fc from 'fast-check';
import { expect, test } from 'vitest';
import { bytesOf, keyOfText, keyText } from './bytes.ts';

test('shows ordinary keys as they are, and escapes invisible characters', () => {
  expect(keyText(bytesOf('carts/Zoë\\1'))).toBe('carts/Zoë\\1');
  expect(keyText(bytesOf('a\n\u202e'))).toBe('a\\x0a\\xe2\\x80\\xae');
  expect(keyText(Uint8Array.of(0x61, 0xff))).toBe('a\\xff');
});

test.for([
  ['a b', 'a b'],
  [' a  b ', '\\x20a\\x20\\x20b\\x20'],
  ['a\u00a0b', 'a\\xc2\\xa0b'],
  ['a\u3164', 'a\\xe3\\x85\\xa4'],
  ['e\u0301 ', 'e\\xcc\\x81\\x20'],
  ['a › b', 'a \\xe2\\x80\\xba b'],
] as const)('shows %j unambiguously', ([key, text]) => {
  expect(keyText(bytesOf(key))).toBe(text);
});

test('every key survives the conversion to text', () => {
  const tricky = fc.array(fc.constantFrom('\\', 'x', 'X', '4', 'a', '\0', 'é', ' ', '\u0301', '\ufeff'));
  const keys = fc.oneof(
    fc.uint8Array(),
    tricky.map((parts) => bytesOf(parts.join(''))),
  );
  fc.assert(fc.property(keys, (key) => void expect(keyOfText(keyText(key))).toEqual(key)));
});
