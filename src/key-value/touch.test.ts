import { randomBytes } from 'node:crypto';
import { beforeEach, expect, test } from 'vitest';
import {
  type ClientPort,
  type Clients,
  failureOf,
  startClientPort,
} from '../../test/support/grpc/client-port.ts';
import { portForTest } from '../../test/support/grpc/connected-port.ts';
import { addSibling, dataOf, key, text } from '../../test/support/services/key-value.ts';
import { OperationError } from '../core/failure.ts';
import { replicaId } from '../core/identity.ts';
import { WriteOutcome } from '../gen/kindred/v1/types.ts';

let port: ClientPort;
let clients: Clients;

beforeEach(async () => {
  ({ port, clients } = await portForTest());
});

test('touch changes the expiry and nothing else', async () => {
  const { keyValue } = clients;
  const never = { $case: 'never', value: true } as const;
  const ttl = { $case: 'ttl', value: { seconds: 60, nanos: 0 } } as const;
  expect(await keyValue.touch({ key, expiry: never })).toMatchObject({ applied: false, report: undefined });
  await keyValue.put({ key, value: { ...text('x'), contentType: 'text/plain' } });
  const touched = await keyValue.touch({ key, expiry: ttl });
  expect(touched).toMatchObject({ applied: true, report: { acked: 3 } });
  const got = await keyValue.get({ key, options: { minContext: touched.context } });
  expect(got.versions[0]?.expireTime).toBeDefined();
  expect(got.versions[0]?.body).toMatchObject({
    value: { contentType: 'text/plain', data: Buffer.from('x') },
  });
  await keyValue.touch({ key, expiry: never });
  expect((await keyValue.get({ key })).versions[0]?.expireTime).toBeUndefined();
  await keyValue.delete({ key });
  expect((await keyValue.touch({ key, expiry: ttl })).applied).toBe(false);
});

test('touch applies to a value that is written concurrently, but fails with a stale context', async () => {
  const { keyValue } = clients;
  const put = await keyValue.put({ key, value: text('old') });
  let moves = 1;
  port.coordination.before = async (operation, kind) => {
    if (kind !== 'write' || moves === 0) return;
    moves--;
    const { before } = port.coordination;
    port.coordination.before = () => {};
    await port.coordination.write({
      ...(operation as Parameters<typeof port.coordination.write>[0]),
      intent: {
        kind: 'write',
        value: Buffer.from([10, 3, 110, 101, 119]),
        causality: { kind: 'blind', mode: 'overwrite' },
        expiry: { kind: 'never' },
        requestId: undefined,
      },
    });
    port.coordination.before = before;
  };
  const touched = await keyValue.touch({ key, expiry: { $case: 'ttl', value: { seconds: 60, nanos: 0 } } });
  expect(touched.applied).toBe(true);
  expect(moves).toBe(0);
  const got = await keyValue.get({ key });
  expect(dataOf(got.versions)).toEqual(['new']);
  expect(got.versions[0]?.expireTime).toBeDefined();

  const failure = await failureOf((options) =>
    keyValue.touch({ key, context: put.context, expiry: { $case: 'never', value: true } }, options),
  );
  expect(failure).toMatchObject({ code: 9, detail: { reason: 6, writeOutcome: 1 } });
});

test('touch rejects a key with siblings', async () => {
  await clients.keyValue.put({ key, value: text('a'), causality: addSibling });
  await clients.keyValue.put({ key, value: text('b'), causality: addSibling });
  const failure = await failureOf((options) =>
    clients.keyValue.touch({ key, expiry: { $case: 'never', value: true } }, options),
  );
  expect(failure).toMatchObject({ code: 9, detail: { reason: 6 } });
  expect(failure.detail?.context).toEqual((await clients.keyValue.get({ key })).context);
});

test('a retried touch is applied once, even if the key has changed', async () => {
  const { keyValue } = clients;
  const options = { requestId: randomBytes(16) };
  const touch = () =>
    keyValue.touch({ key, expiry: { $case: 'ttl', value: { seconds: 60, nanos: 0 } }, options });
  await keyValue.put({ key, value: text('x') });
  expect(await touch()).toMatchObject({ applied: true, report: { replayed: false } });
  const { dot } = await keyValue.getWriteOutcome({ key, requestId: options.requestId });
  await keyValue.put({ key, value: text('y') });
  // A replica remembers a request ID for longer than it keeps the version.
  const written = { replica: replicaId(7), epoch: 1, counter: Number(dot?.counter) };
  port.coordination.findWrite = async () => ({ kind: 'applied', dot: written });
  expect(await touch()).toMatchObject({ applied: true, report: { replayed: true } });
  const got = await keyValue.get({ key });
  expect(got.versions[0]?.expireTime).toBeUndefined();
  await keyValue.delete({ key });
  expect(await touch()).toMatchObject({ applied: true, report: { replayed: true } });
  port.coordination.before = (_, kind) => {
    if (kind === 'read') throw new OperationError({ kind: 'not-enough-replicas', required: 2, alive: 1 });
  };
  // Without a quorum, the first attempt may be on only one replica.
  const failure = await failureOf((call) =>
    keyValue.touch({ key, expiry: { $case: 'never', value: true }, options }, call),
  );
  expect(failure.detail?.writeOutcome).toBe(WriteOutcome.WRITE_OUTCOME_UNKNOWN);
});

test('forwards a touch as a single operation', async () => {
  const other = await startClientPort();
  const { keyValue } = clients;
  await keyValue.put({ key, value: text('x') });
  // Give both nodes the record, as if they were replicas.
  for (const [name, record] of port.coordination.records) other.coordination.records.set(name, record);
  port.coordination.forward = (operation) =>
    other.keyValue.executeOperation(operation.encodeForwarded(), 1000, 1);
  const ttl = { $case: 'ttl', value: { seconds: 60, nanos: 0 } } as const;
  expect((await keyValue.touch({ key, expiry: ttl })).applied).toBe(true);
  expect([...other.coordination.records.values()][0]?.versions[0]?.expiresAt).toBeDefined();
  await other.stop();
});
