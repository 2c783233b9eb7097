import fc from 'fast-check';
import { expect, test } from 'vitest';
import { bytesOf, keyOfText, keyText } from './bytes.ts';

test('shows ordinary keys as they are, and escapes invisible characters', () => {
  expect(keyText(bytesOf('carts/Zoë\\1'))).toBe('carts/Zoë\\1');
  expect(keyText(bytesOf('a\n\u202e'))).toBe('a\\x0a\\xe2\\x80\\xae');
  expect(keyText(Uint8Array.of(0x61, 0xff))).toBe('a\\xff');
});

test('every key survives the conversion to text', () => {
  const tricky = fc.array(fc.constantFrom('\\', 'x', 'X', '4', 'a', '\0', 'é', '\ufeff'));
  const keys = fc.oneof(
    fc.uint8Array(),
    tricky.map((parts) => bytesOf(parts.join(''))),
  );
  fc.assert(fc.property(keys, (key) => void expect(keyOfText(keyText(key))).toEqual(key)));
});
