import { randomBytes } from 'node:crypto';
import { Metadata } from 'nice-grpc';
import { beforeEach, expect, onTestFinished, test } from 'vitest';
import {
  type ClientPort,
  type Clients,
  clientsOf,
  failureOf,
  startClientPort,
} from '../../test/support/grpc/client-port.ts';
import { portForTest } from '../../test/support/grpc/connected-port.ts';
import { requestLimits } from '../../test/support/grpc/request-limits.ts';
import { addSibling, key, text } from '../../test/support/services/key-value.ts';
import type { AuditEvent } from '../access/audit-log.ts';
import { OperationError } from '../core/failure.ts';
import { nodeId } from '../core/identity.ts';
import { Operation, OperationResult, PutRequest } from '../gen/kindred/v1/kv.ts';
import { BlindWrite, ConsistencyLevel, Key } from '../gen/kindred/v1/types.ts';
import { type Circumstances, execute } from './operation.ts';
import { put } from './put.ts';

const how: Circumstances = {
  caller: { kind: 'client', rights: undefined },
  deadlineMs: Number.POSITIVE_INFINITY,
  isRetry: false,
  fieldPrefix: '',
};

function putOf(of: Parameters<typeof Key.create>[0]): PutRequest {
  return PutRequest.create({ key: Key.create(of), value: text('x') });
}

let port: ClientPort;
let clients: Clients;

beforeEach(async () => {
  ({ port, clients } = await portForTest());
});

test('rejects an automatic gRPC retry of a write without a request ID', async () => {
  const metadata = Metadata({ 'grpc-previous-rpc-attempts': '1' });
  const failure = await failureOf((options) =>
    clients.keyValue.put({ key, value: text('x') }, { ...options, metadata }),
  );
  expect(failure).toMatchObject({ code: 10, detail: { reason: 25, writeOutcome: 2, safeToRetry: false } });
  expect(port.coordination.writes).toBe(0);
  await clients.keyValue.put(
    { key, value: text('x'), options: { requestId: randomBytes(16) } },
    { metadata },
  );
  await clients.keyValue.get({ key }, { metadata });
});

test('the audit log truncates the oversized key of a rejected write', async () => {
  const reported: AuditEvent[] = [];
  const audited = await startClientPort({ audit: { writes: true, record: (event) => reported.push(event) } });
  const { channel, keyValue } = clientsOf(audited.address);
  onTestFinished(async () => {
    channel.close();
    await audited.stop();
  });
  const long = { bucket: 'b'.repeat(100_000), key: Buffer.alloc(900_000, 'k') };
  await failureOf((options) => keyValue.put({ key: long, value: text('x') }, options));
  await keyValue.put({ key, value: text('x') });
  const write = { event: 'write', method: 'Put', identity: '' };
  const cut = {
    bucket: 'b'.repeat(64),
    key: 'k'.repeat(requestLimits.keyBytesMax),
    code: 'INVALID_ARGUMENT',
    outcome: 'not-applied',
  };
  const whole = { bucket: 'default', key: Buffer.from(key.key).toString(), code: 'OK', outcome: 'applied' };
  expect(reported).toEqual([
    { ...write, ...cut },
    { ...write, ...whole },
  ]);
});

test('the audit log includes the group of a key', async () => {
  const reported: AuditEvent[] = [];
  const audit = { writes: true, record: (event: AuditEvent) => reported.push(event) };
  const grouped = { bucket: '', group: Buffer.from('visits/ann'), groupKey: Buffer.from('monday') };
  await execute(put, putOf(grouped), how, { ...port.keyValue.node, audit });
  await execute(put, putOf({ key: key.key, group: Buffer.alloc(0) }), how, { ...port.keyValue.node, audit });
  expect(reported).toMatchObject([
    { group: 'visits/ann', key: 'monday' },
    { key: Buffer.from(key.key).toString() },
  ]);
  expect(reported[1]).not.toHaveProperty('group');
});

test('a rejected retry has an unknown outcome, because it may conflict with its own first attempt', async () => {
  const metadata = Metadata({ 'grpc-previous-rpc-attempts': '1' });
  await clients.keyValue.put({ key, value: text('x') });
  const causality = { $case: 'blind', value: BlindWrite.BLIND_WRITE_REJECT } as const;
  const once = { key, value: text('x'), causality, options: { requestId: randomBytes(16) } };
  const exists = await failureOf((options) => clients.keyValue.put(once, { ...options, metadata }));
  expect(exists).toMatchObject({ code: 10, detail: { reason: 20, writeOutcome: 2, safeToRetry: true } });
  expect(exists.detail?.context.length).toBeGreaterThan(0);
  const unknownBucket = { ...once, key: { bucket: 'later', key: key.key } };
  expect(
    await failureOf((options) => clients.keyValue.put(unknownBucket, { ...options, metadata })),
  ).toMatchObject({ code: 10, detail: { reason: 22, writeOutcome: 2, safeToRetry: true } });
});

test('a forwarded retry has an unknown outcome even if the other node reports otherwise', async () => {
  const metadata = Metadata({ 'grpc-previous-rpc-attempts': '1' });
  const operations = port.keyValue;
  port.coordination.write = async (operation) => ({
    kind: 'forwarded',
    result: await operations.executeOperation(operation.encodeForwarded(), 0, 1),
  });
  const written = { key, value: text('x'), options: { requestId: randomBytes(16) } };
  const first = await failureOf((options) => clients.keyValue.put(written, options));
  expect(first).toMatchObject({ code: 4, detail: { reason: 2, writeOutcome: 1 } });
  const second = await failureOf((options) => clients.keyValue.put(written, { ...options, metadata }));
  expect(second).toMatchObject({ code: 4, detail: { reason: 2, writeOutcome: 2, safeToRetry: true } });
});

test('an unknown outcome is never UNAVAILABLE, and its advice depends on the request ID', async () => {
  port.coordination.before = () => {
    throw new OperationError({
      kind: 'quorum-timeout',
      outcome: 'unknown',
      required: 2,
      alive: 3,
      answered: 1,
      failures: [{ node: nodeId('n2'), reason: 'timed-out' }],
    });
  };
  const plain = await failureOf((options) => clients.keyValue.put({ key, value: text('x') }, options));
  expect(plain).toMatchObject({
    code: 4,
    detail: {
      reason: 2,
      writeOutcome: 2,
      safeToRetry: false,
      required: 2,
      alive: 3,
      answered: 1,
      failures: [{ nodeId: 'n2', reason: 2 }],
      topologyEpoch: 1,
    },
  });
  const withId = await failureOf((options) =>
    clients.keyValue.put({ key, value: text('x'), options: { requestId: randomBytes(16) } }, options),
  );
  expect(withId.detail?.safeToRetry).toBe(true);
  const read = await failureOf((options) => clients.keyValue.get({ key }, options));
  expect(read.detail).toMatchObject({ writeOutcome: 0, safeToRetry: true });
});

test('an unexpected error returns INTERNAL with an incident ID and does not leak its message', async () => {
  port.coordination.before = () => {
    throw new TypeError('secret path /etc');
  };
  const failure = await failureOf((options) => clients.keyValue.put({ key, value: text('x') }, options));
  expect(failure).toMatchObject({ code: 13, detail: { writeOutcome: 2, safeToRetry: false } });
  expect(failure.details).toContain('incident-1');
  expect(failure.details).not.toContain('secret');
  expect(port.incidents).toHaveLength(1);
  expect(port.observed.at(-1)).toBe('Put default QUORUM INTERNAL');
});

test('an unknown bucket is NOT_FOUND, a malformed name INVALID_ARGUMENT', async () => {
  const unknown = await failureOf((options) =>
    clients.keyValue.get({ key: { bucket: 'nobody', key: key.key } }, options),
  );
  expect(unknown).toMatchObject({ code: 5, detail: { reason: 22 } });
  const malformed = await failureOf((options) =>
    clients.keyValue.get({ key: { bucket: 'No Body', key: key.key } }, options),
  );
  expect(malformed).toMatchObject({ code: 3, detail: { reason: 21, field: 'key.bucket' } });
  expect(malformed.details).not.toContain('No Body');
});

test('returns forwarded results and errors like local ones', async () => {
  const other = await startClientPort();
  port.coordination.forward = (operation) =>
    other.keyValue.executeOperation(operation.encodeForwarded(), 1000, 1);
  const far = await clients.keyValue.put({ key, value: text('far') });
  expect(far.dot?.counter).toBe(1);
  expect(far.versionsHeld).toBe(1);
  expect(other.coordination.writes).toBe(1);
  const beside = await clients.keyValue.put({ key, value: text('beside'), causality: addSibling });
  expect(beside.versionsHeld).toBe(2);
  await clients.keyValue.put({ key, value: text('far2'), options: { requestId: randomBytes(16) } });
  expect(await clients.keyValue.delete({ key })).toMatchObject({ dot: { counter: 4 }, versionsHeld: 1 });

  other.coordination.before = (operation) => {
    expect(operation).toMatchObject({ forwardedUnder: 1 });
    throw new OperationError({ kind: 'not-enough-replicas', required: 2, alive: 1 });
  };
  const failure = await failureOf((options) => clients.keyValue.put({ key, value: text('x') }, options));
  expect(failure).toMatchObject({ code: 14, detail: { reason: 1, required: 2, alive: 1, writeOutcome: 1 } });
  await other.stop();
});

test('executeOperation returns failures as results', async () => {
  const bytes = Operation.encode(
    Operation.fromPartial({ id: 9, op: { $case: 'get', value: { key: {} } } }),
  ).finish();
  const result = OperationResult.decode(await port.keyValue.executeOperation(bytes, 1000, 1));
  expect(result).toMatchObject({ id: 9, status: { code: 3, detail: { field: 'key.key' } } });
  const empty = OperationResult.decode(await port.keyValue.executeOperation(new Uint8Array(0), 1000, 1));
  const message = 'op: is required; set one of get, put, delete, update, touch or transact';
  expect(empty).toMatchObject({ status: { code: 3, message, detail: { field: 'op' } } });
});

test('labels metrics with the method, bucket, level and code', async () => {
  await clients.keyValue.put({ key, value: text('x') });
  await clients.keyValue.get({
    key,
    options: { strength: { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_LOCAL_ONE } },
  });
  await clients.keyValue.get({ key, options: { strength: { $case: 'replicas', value: 3 } } });
  expect(port.observed).toEqual(['Put default QUORUM OK', 'Get default LOCAL_ONE OK', 'Get default 3 OK']);
});
