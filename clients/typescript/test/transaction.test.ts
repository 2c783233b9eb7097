import { expect, test } from 'vitest';
import { PutResponse, type TransactRequest, TransactResponse } from '../src/gen/kindred/v1/kv.ts';
import { stored } from './support/fake-node.ts';
import { clientOf, node } from './support/fixtures.ts';

test('a commit has only one lock, but the next commit may have another', async () => {
  const client = clientOf([
    await node({ put: () => PutResponse.create({ ...stored(), applied: true, revision: 7 }) }),
  ]);
  const options = { ttlMs: 600_000, renew: false };
  const [ann, ben] = [await client.lock('b', 'ann', options), await client.lock('b', 'ben', options)];
  const transaction = client.transaction('b').attachTo(ann).attachTo(ann).put('k', 'v');
  expect(() => transaction.attachTo(ben)).toThrow('already attached');
  await expect(transaction.commit()).rejects.toMatchObject({ code: 'UNIMPLEMENTED' });
  expect(transaction.attachTo(ben)).toBe(transaction);
});

test('the caller may reuse its buffers while it builds a transaction', async () => {
  const requests: TransactRequest[] = [];
  const transact = (request: TransactRequest): TransactResponse => {
    requests.push(request);
    return TransactResponse.create({ applied: true });
  };
  const client = clientOf([await node({ transact })]);
  const buffer = Buffer.from('a');
  const transaction = client.transaction('b').check(buffer, { data: buffer }).put(buffer, buffer);
  buffer.write('z');
  await transaction.commit();
  const data = Buffer.from('a');
  const key = { key: data };
  expect(requests).toMatchObject([
    {
      checks: [{ key, test: { value: { test: { value: data } } } }],
      mutations: [{ op: { value: { key, value: { data } } } }],
    },
  ]);
});
