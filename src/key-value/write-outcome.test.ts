import { randomBytes } from 'node:crypto';
import { beforeEach, expect, test } from 'vitest';
import { type ClientPort, type Clients, failureOf } from '../../test/support/grpc/client-port.ts';
import { portForTest } from '../../test/support/grpc/connected-port.ts';
import { key, text } from '../../test/support/services/key-value.ts';
import { OperationError } from '../core/failure.ts';
import { recordKeyOf } from '../core/layout/record-key.ts';

let port: ClientPort;
let clients: Clients;

beforeEach(async () => {
  ({ port, clients } = await portForTest());
});

test('a request ID deduplicates a retry and lets the client look up the outcome', async () => {
  const { keyValue } = clients;
  const requestId = randomBytes(16);
  const request = { key, value: text('x'), options: { requestId } };
  expect(await keyValue.getWriteOutcome({ key, requestId })).toMatchObject({ outcome: 2, dot: undefined });
  const first = await keyValue.put(request);
  const second = await keyValue.put(request);
  expect(second.dot).toEqual(first.dot);
  expect([first.report?.replayed, second.report?.replayed]).toEqual([false, true]);
  expect(await keyValue.getWriteOutcome({ key, requestId })).toMatchObject({ outcome: 1, dot: first.dot });
  const failure = await failureOf((options) => keyValue.put({ ...request, value: text('y') }, options));
  expect(failure).toMatchObject({ code: 3, detail: { reason: 9, field: 'options.request_id' } });
});

test('the context of an outcome covers the stored record and the write itself', async () => {
  const { keyValue } = clients;
  await keyValue.put({ key, value: text('x') });
  const unseen = await keyValue.getWriteOutcome({ key, requestId: randomBytes(16) });
  expect(unseen.outcome).toBe(2);
  expect(unseen.context).toEqual((await keyValue.get({ key })).context);

  const requestId = randomBytes(16);
  const put = await keyValue.put({ key, value: text('y'), options: { requestId } });
  const found = await keyValue.getWriteOutcome({ key, requestId });
  expect(found.context).toEqual(put.context);
  const outcome = await port.coordination.findWrite(
    { recordKey: recordKeyOf('default', key.key) } as Parameters<typeof port.coordination.findWrite>[0],
    requestId,
  );
  port.coordination.findWrite = async () => outcome;
  port.coordination.read = () =>
    Promise.reject(new OperationError({ kind: 'not-enough-replicas', required: 2, alive: 1 }));
  const alone = await keyValue.getWriteOutcome({ key, requestId });
  expect(alone).toMatchObject({ outcome: 1, dot: put.dot });
  expect(alone.context.length).toBeGreaterThan(0);
});

test('finds an update that arrives during the lookup', async () => {
  const { keyValue } = clients;
  const requestId = randomBytes(16);
  const changes = [{ path: [], change: { $case: 'count' as const, value: '1' } }];
  const { dot } = await keyValue.update({ key, changes, options: { requestId } });
  port.coordination.findWrite = async () => ({ kind: 'not-seen' });
  expect(await keyValue.getWriteOutcome({ key, requestId })).toMatchObject({ outcome: 1, dot });
});
