import { expect, test } from 'vitest';
import { GetResponse, PutRequest, PutResponse, UpdateRequest, UpdateResponse } from '../gen/kindred/v1/kv.ts';
import { movedBytes } from './moved-bytes.ts';

const key = { key: Buffer.from('key') };
const value = { data: Buffer.alloc(100), contentType: 'text/plain', metadata: { name: 'x'.repeat(1_000) } };
/** The size of the key, data, content type and metadata. */
const all = 3 + 100 + 10 + 1_004;

test('counts values and their metadata in requests and responses', () => {
  expect(movedBytes(PutRequest.create({ key, value }), PutResponse.create())).toBe(all);
  const versions = [{ body: { $case: 'value', value } as const }];
  expect(movedBytes({ key: PutRequest.create({ key }).key }, GetResponse.create({ versions }))).toBe(all);
});

test('counts the changes of an update', () => {
  const set = { add: [Buffer.alloc(1_000), Buffer.alloc(500)], remove: [Buffer.alloc(200)] };
  const changes = [
    { change: { $case: 'set', value: set } as const },
    { change: { $case: 'onceSet', value: set } as const },
    { path: ['a'.repeat(50)], change: { $case: 'assign', value } as const },
    { path: ['a'.repeat(50)], change: { $case: 'count', value: '1' } as const },
  ];
  const moved = movedBytes(UpdateRequest.create({ key, changes }), UpdateResponse.create());
  expect(moved).toBe(all + 2 * 1_700 + 2 * 50 + 4 * 8);
});
