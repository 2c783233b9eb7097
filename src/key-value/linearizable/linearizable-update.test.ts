/** Tests updates of linearizable keys on their leader. */

import { afterEach, beforeEach, expect, test } from 'vitest';
import {
  type ClientPort,
  type Clients,
  clientsOf,
  failureOf,
  startClientPort,
} from '../../../test/support/grpc/client-port.ts';
import { holdingOwners, leadingNode, putOperation } from '../../../test/support/services/leading-node.ts';
import type { Change, RunningTotal } from '../../gen/kindred/v1/kv.ts';

const key = { bucket: 'agreed', key: Buffer.from('k') };
let port: ClientPort;
let clients: Clients;

beforeEach(async () => {
  port = await startClientPort({
    buckets: [{ ...putOperation.bucket, name: 'agreed' }],
    keyOperations: (await leadingNode({ others: holdingOwners(), deliver: setImmediate })).keyCoordinator,
  });
  clients = clientsOf(port.address);
});

afterEach(async () => {
  clients.channel.close();
  await port.stop();
});

const totalOf = (value: RunningTotal): Change => ({ path: [], change: { $case: 'runningTotal', value } });
const newWriter = totalOf({ writerId: Buffer.alloc(0), sequence: 0, total: '0' });

test('recognizes a retried running total that has a context', async () => {
  const { keyValue } = clients;
  const { writerId = Buffer.alloc(0), context } = await keyValue.update({ key, changes: [newWriter] });
  const changes = [totalOf({ writerId, sequence: 1, total: '5' })];
  const request = { key, changes, context, options: { requestId: Buffer.alloc(16, 1), retry: true } };
  expect((await keyValue.update(request)).value?.count).toBe('5');
  expect((await keyValue.update(request)).report?.replayed).toBe(true);
  expect((await keyValue.update({ key, changes })).value?.count).toBe('5');
});

test('recognizes a retried update whose metadata is in a different order', async () => {
  const { keyValue } = clients;
  const update = (metadata: Record<string, string>, retry: boolean) => {
    const value = { data: Buffer.from('v'), contentType: '', metadata };
    const changes: Change[] = [{ path: ['f'], change: { $case: 'assign', value } }];
    return keyValue.update({ key, changes, options: { requestId: Buffer.alloc(16, 1), retry } });
  };
  await update({ a: '1', b: '2' }, false);
  expect((await update({ b: '2', a: '1' }, true)).report?.replayed).toBe(true);
  await expect(update({ a: '2', b: '1' }, true)).rejects.toThrow(
    'request ID was already used for a different write',
  );
});

test('updates that commit together report the number of replicas that have them', async () => {
  const count: Change = { path: [], change: { $case: 'count', value: '1' } };
  // After this update the leader has the key cached and does not read it again.
  await clients.keyValue.update({ key, changes: [count] });
  const updates = Array.from({ length: 8 }, () => clients.keyValue.update({ key, changes: [count] }));
  const acked = (await Promise.all(updates)).map(({ report }) => report?.acked ?? 0);
  expect(Math.min(...acked)).toBeGreaterThanOrEqual(2);
});

test('enforces the record size limit but still allows a record to shrink', { tags: 'gate' }, async () => {
  const { keyValue } = clients;
  const assign = (...names: string[]): Change[] =>
    names.map((name) => ({
      path: [name],
      change: { $case: 'assign', value: { data: Buffer.alloc(1e6), contentType: '', metadata: {} } },
    }));
  await keyValue.update({ key, changes: assign(...'abcd') });
  await keyValue.update({ key, changes: assign(...'efgh') });
  const failure = await failureOf((call) => keyValue.update({ key, changes: assign('i') }, call));
  expect(failure).toMatchObject({ code: 8, detail: { reason: 10, field: 'record', writeOutcome: 1 } });
  await keyValue.update({ key, changes: [{ path: ['a'], change: { $case: 'remove', value: true } }] });
  await keyValue.update({ key, changes: assign('i') });
});
