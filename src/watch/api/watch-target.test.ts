import { expect, test } from 'vitest';
import { testBucket } from '../../../test/support/grpc/client-port.ts';
import { KeyRange } from '../../gen/kindred/v1/types.ts';
import { watchTarget } from './watch-service.ts';

test('rejects a range that cannot match any key', () => {
  const buckets = new Map([['default', testBucket]]);
  const watch = (range: Readonly<Record<string, string>>) => () => {
    const bounds = Object.entries(range).map(([bound, text]) => [bound, Buffer.from(text)]);
    const value = KeyRange.create(Object.fromEntries(bounds));
    return watchTarget({ $case: 'range', value }, buckets, { keyBytesMax: 1_024 }).keys.kind;
  };
  expect(watch({ start: 'a', end: 'b' })()).toBe('range');
  for (const range of [
    { start: 'b', end: 'a' },
    { start: 'a', end: 'a' },
    { prefix: 'b', end: 'a' },
    { prefix: 'a', start: 'b' },
  ])
    expect(watch(range)).toThrow(
      expect.objectContaining({ failure: expect.objectContaining({ field: 'range' }) }),
    );
});
