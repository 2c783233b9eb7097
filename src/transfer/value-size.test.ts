import { expect, test } from 'vitest';
import { ExportedRecord } from '../gen/kindred/v1/export.ts';
import type { DeepPartial, MergedValue } from '../gen/kindred/v1/types.ts';
import { sizeOfValues, slicesOf } from './value-size.ts';

function recordOf(value: DeepPartial<MergedValue>): ExportedRecord {
  return ExportedRecord.fromPartial({ versions: [{ version: { body: { $case: 'merged', value } } }] });
}

test('counts each field with its whole path', () => {
  const members = [Buffer.from('a'), Buffer.from('b')];
  const record = recordOf({
    fields: { é: { fields: { abc: { count: '1', set: { members } }, empty: {} } } },
  });
  expect(sizeOfValues(record)).toEqual({ members: 5, pathBytes: 10, hasLongPath: false });
});

test('a message is split by the size of its records after their paths are expanded', () => {
  const fields = Object.fromEntries(Array.from({ length: 2_000 }, (_, at) => [at, { flag: true }]));
  const nested = Array.from({ length: 7 }).reduce<DeepPartial<MergedValue>>(
    (inner) => ({ fields: { ['n'.repeat(255)]: inner } }),
    { fields },
  );
  const [flat, deep, plain] = [recordOf({ fields }), recordOf(nested), ExportedRecord.create()];
  expect(slicesOf([flat, flat, flat, plain])).toEqual([[0, 4]]);
  expect(slicesOf([deep, deep, deep, plain])).toEqual([
    [0, 1],
    [1, 2],
    [2, 4],
  ]);
});
