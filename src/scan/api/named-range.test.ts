import { expect, test } from 'vitest';
import { testBucket } from '../../../test/support/grpc/client-port.ts';
import { OperationError } from '../../core/failure.ts';
import { isInRange } from '../../core/layout/key-range.ts';
import { Key, KeyRange } from '../../gen/kindred/v1/types.ts';
import { namedKey } from '../../key-value/named-key.ts';
import { namedRange } from './named-range.ts';

const buckets = new Map([['default', testBucket]]);
const limits = { keyBytesMax: 1_024 };

test('each bound of a range has a limit, and the error names it', () => {
  for (const bound of ['prefix', 'start', 'end'] as const) {
    const of = (length: number) => KeyRange.create({ [bound]: Buffer.alloc(length, 'k') });
    expect(namedRange(of(1_024), buckets, limits).bucket).toBe(testBucket);
    const failure = expect.objectContaining({ reason: 'too-large', field: `range.${bound}` });
    expect(() => namedRange(of(1_025), buckets, limits)).toThrow(expect.objectContaining({ failure }));
  }
  expect(() => namedRange(undefined, buckets, limits)).toThrow(OperationError);
});

test('an empty range selects all keys of the "default" bucket', () => {
  const { range } = namedRange(KeyRange.create(), buckets, limits);
  expect(isInRange(range, Buffer.from('default\0k'))).toBe(true);
});

test('a grouped key leaves `key` empty and has the same size limit as other keys', () => {
  const bytes = (length: number): Buffer => Buffer.alloc(length, 'k');
  const named = (key: object) => () => namedKey(Key.create(key), buckets, limits).recordKey.length;
  expect(named({ group: bytes(255), groupKey: bytes(768) })()).toBe(named({ key: bytes(1_024) })());
  const rejected: readonly [object, string][] = [
    [{ group: bytes(255), groupKey: bytes(769) }, 'key.group_key'],
    [{ group: bytes(256), groupKey: bytes(1) }, 'key.group'],
    [{ groupKey: bytes(1) }, 'key.group'],
    [{ group: bytes(1) }, 'key.group_key'],
    [{ group: bytes(1), groupKey: bytes(1), key: bytes(1) }, 'key.key'],
    [{ group: bytes(0), groupKey: bytes(0) }, 'key.key'],
  ];
  for (const [key, field] of rejected)
    expect(named(key)).toThrow(expect.objectContaining({ failure: expect.objectContaining({ field }) }));
});
