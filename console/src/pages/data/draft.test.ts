import fc from 'fast-check';
import { expect, test } from 'vitest';
import { bytesOf } from '../../text/bytes.ts';
import { changeOf } from './crdt-change.ts';
import { type Draft, dataOf, draftOf, hexBytesMax } from './draft.ts';

test('an unchanged draft has the original bytes, even after a text area normalizes its line breaks', () => {
  const texts = fc.array(fc.constantFrom('\r', '\n', '\r\n', 'é', '\ufeff', '\0', '{', '}'));
  const values = fc.oneof(
    fc.uint8Array(),
    texts.map((parts) => bytesOf(parts.join(''))),
  );
  fc.assert(
    fc.property(values, (data) => {
      const draft = draftOf(data, '') as Draft;
      expect(dataOf({ ...draft, text: draft.text.replace(/\r\n?/g, '\n') })).toEqual(data);
    }),
  );
});

test('chooses the format that suits the value', () => {
  const formats = ['{"a":1}', '{oops', '12', 'a\r\nb', 'a\r\nb\n'].map(
    (text) => draftOf(bytesOf(text), '').format,
  );
  expect(formats).toEqual(['JSON', 'Text', 'Text', 'Text', 'Hex']);
});

test('keeps a large binary value out of the text area', () => {
  const data = new Uint8Array(hexBytesMax + 1);
  expect([draftOf(data.subarray(1), '').format, draftOf(data, '').format]).toEqual(['Hex', 'Opaque']);
  expect(dataOf(draftOf(data, ''))).toBe(data);
});

test('accepts exactly the 64-bit integers as amounts', () => {
  const amount = (type: 'count' | 'countUp', text: string): unknown =>
    changeOf({ path: [], field: '', type, text })?.change?.value;
  expect(amount('count', '9223372036854775807')).toBe('9223372036854775807');
  expect(amount('count', '9223372036854775808')).toBeUndefined();
  expect(amount('countUp', '-1')).toBeUndefined();
});
