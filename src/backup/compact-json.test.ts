import { createFileRegistry, type DescMessage, fromBinary, fromJsonString } from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { descriptors } from '../gen/descriptors.ts';
import { ExportedRecord } from '../gen/kindred/v1/export.ts';
import { compactJsonEncoder } from './compact-json.ts';
import { recordBytes, recordLine } from './record-json.ts';

const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, descriptors));
const schema = registry.getMessage('kindred.v1.ExportedRecord') as DescMessage;
const encode = compactJsonEncoder(schema);

/** The lengths include those at which a length prefix grows. */
const anyBytes = fc
  .tuple(fc.oneof(fc.nat(140), fc.integer({ min: 16_370, max: 16_390 })), fc.nat(255))
  .map(([length, first]) => Uint8Array.from({ length }, (_, at) => first + at));
const anyDot = fc.record({ replica: fc.maxSafeNat(), epoch: fc.nat(999_999_999), counter: fc.maxSafeNat() });
const anyClock = fc.record({ entries: fc.array(anyDot, { maxLength: 3 }) });
const anyTime = fc.record({
  seconds: fc.integer({ min: 1_000_000_000, max: 9_000_000_000 }),
  nanos: fc.oneof(fc.constantFrom(0, 5_000_000, 7_000), fc.nat(999_999_999)),
});
const anyValue = fc.record({ data: anyBytes, contentType: fc.constantFrom('', 'text/plain; charset=utf-8') });
const anyVersion = fc.record({
  body: fc.oneof(
    anyValue.map((value) => ({ $case: 'value', value }) as const),
    fc.constant({ $case: 'deleted', value: {} } as const),
  ),
  dot: anyDot,
  clock: anyClock,
  writtenAt: anyTime,
  expireTime: fc.option(anyTime, { nil: undefined }),
});
const anyLine = fc
  .record({
    key: fc.record({
      bucket: fc.constant('carts'),
      key: anyBytes,
      group: fc.option(anyBytes, { nil: undefined }),
    }),
    clock: anyClock,
    versions: fc.array(fc.record({ version: anyVersion, requestId: anyBytes }), { maxLength: 2 }),
  })
  .map((record) => recordLine(ExportedRecord.encode(ExportedRecord.fromPartial(record)).finish()));

const line =
  '{"key":{"bucket":"a","key":"YQ=="},"clock":{"entries":[{"replica":"71","epoch":8,"counter":"1"}]},"versions":[{"version":{"value":{"data":"dg=="},"writtenAt":"2026-12-29T14:56:14.093Z"}}]}';

test('encodes every exported line that has only plain values', () => {
  fc.assert(
    fc.property(anyLine, (text) => {
      expect(recordLine(encode(text) as Uint8Array)).toBe(text);
    }),
  );
});

test('agrees with the library on every edited line that it accepts', () => {
  for (let at = 0; at <= line.length; at++)
    for (const inserted of ['', ...'09"\\,:{}[]= é.-'])
      for (const removed of [0, 1]) {
        const text = line.slice(0, at) + inserted + line.slice(at + removed);
        const bytes = encode(text);
        if (bytes !== undefined)
          expect(fromBinary(schema, bytes), text).toEqual(fromJsonString(schema, text));
      }
});

test.each([
  ['a duplicate field', '"epoch":8', '"epoch":8,"epoch":9'],
  ['a value that is also a deletion', ',"writtenAt"', ',"deleted":{},"writtenAt"'],
  ['an epoch that is out of range', '"epoch":8', '"epoch":"4294967296"'],
  ['a month that does not exist', '2026-12', '2026-13'],
])('a line with %s is rejected', (_, before, after) => {
  expect(() => recordBytes(line.replace(before, after), undefined)).toThrow();
});

test('a number that JavaScript cannot represent is left to the library', () => {
  const text = line.replace('"71"', '"9007199254740993"');
  expect(recordLine(recordBytes(text, undefined))).toBe(text);
});

test('only the name of the bucket is replaced', () => {
  for (const name of ['a', 'ab', '$&"'])
    expect(recordLine(recordBytes(line, name))).toBe(line.replace('"a"', () => JSON.stringify(name)));
});
