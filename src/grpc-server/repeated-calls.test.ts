/** Tests automatic retries by gRPC libraries: the pushback that they get, and the outcome that they report. */

import { readFileSync } from 'node:fs';
import { Metadata } from 'nice-grpc';
import { expect, test } from 'vitest';
import {
  type ClientPort,
  type ClientPortOptions,
  type Clients,
  clientsOf,
  failureOf,
  testBucket,
} from '../../test/support/grpc/client-port.ts';
import { portForTest } from '../../test/support/grpc/connected-port.ts';
import { getRequest, rawCall } from '../../test/support/grpc/raw-call.ts';
import { grpcMessage } from '../../test/support/grpc/raw-http2.ts';
import { PipelineRequest } from '../gen/kindred/v1/kv.ts';

let port: ClientPort;
let clients: Clients;

async function start(options: ClientPortOptions = {}): Promise<void> {
  ({ port, clients } = await portForTest(options));
}

const key = { key: Buffer.from('k') };
const value = { data: Buffer.from('x') };

/** Returns the write calls that have a single request message, with or without a request ID. */
function writeCalls(
  options: object,
  retry = false,
): Record<string, (requestId: Uint8Array) => Promise<unknown>> {
  const { keyValue } = clients;
  const expiry = { $case: 'never', value: true } as const;
  return {
    Put: (requestId) => keyValue.put({ key, value, options: { requestId, retry } }, options),
    Delete: (requestId) => keyValue.delete({ key, options: { requestId, retry } }, options),
    Touch: (requestId) => keyValue.touch({ key, expiry, options: { requestId, retry } }, options),
    async BatchWrite(requestId) {
      const mutations = [{ op: { $case: 'put', value: { key, value } } as const }];
      for await (const _ of keyValue.batchWrite({ mutations, options: { requestId, retry } }, options));
    },
  };
}

const repeated = Metadata({ 'grpc-previous-rpc-attempts': '1' });
const requestId = Buffer.alloc(16, 7);

async function expectUnknownOfAllWrites(reason: number): Promise<void> {
  for (const name of Object.keys(writeCalls({}))) {
    for (const [id, safeToRetry] of [
      [requestId, true],
      [Buffer.alloc(0), false],
    ] as const) {
      const failure = await failureOf((options) =>
        (writeCalls({ ...options, metadata: repeated })[name] as (id: Uint8Array) => Promise<unknown>)(id),
      );
      expect([name, failure], name).toMatchObject([
        name,
        { code: 10, detail: { reason, writeOutcome: 2, safeToRetry } },
      ]);
    }
  }
}

test('a draining node reports an unknown outcome for a retried write', async () => {
  await start();
  let release: () => void = () => {};
  port.coordination.before = () => new Promise<void>((resolve) => (release = resolve));
  const slow = clients.keyValue.get({ key });
  await expect.poll(() => port.coordination.reads).toBe(1);
  const drained = port.server.drain(60_000);
  await expectUnknownOfAllWrites(23);
  expect(
    await failureOf((options) => clients.keyValue.get({ key }, { ...options, metadata: repeated })),
  ).toMatchObject({ code: 14, detail: { writeOutcome: 0, safeToRetry: true } });
  release();
  await slow;
  await drained;
});

test('a full node reports an unknown outcome for a write that its caller has marked as a retry', async () => {
  await start({ requestsInFlightMax: 1 });
  let release: () => void = () => {};
  port.coordination.before = () => new Promise<void>((resolve) => (release = resolve));
  const slow = clients.keyValue.get({ key });
  await expect.poll(() => port.coordination.reads).toBe(1);
  for (const name of Object.keys(writeCalls({}))) {
    const failure = await failureOf(async (options) => await writeCalls(options, true)[name]?.(requestId));
    expect(failure, name).toMatchObject({ code: 8, detail: { writeOutcome: 2, safeToRetry: true } });
  }
  for (const retry of [true, false]) {
    const mutations = [false, retry].map(
      (each) =>
        ({ op: { $case: 'put', value: { key, value, options: { requestId, retry: each } } } }) as const,
    );
    const failure = await failureOf(async (options) => {
      for await (const _ of clients.keyValue.batchWrite({ mutations }, options));
    });
    expect(failure).toMatchObject({ code: 8, detail: { writeOutcome: retry ? 2 : 1 } });
  }
  release();
  await slow;
});

test('a resent batch is safe to retry only if each of its items has a request ID', async () => {
  await start({ requestsInFlightMax: 1 });
  let release: () => void = () => {};
  port.coordination.before = () => new Promise<void>((resolve) => (release = resolve));
  const slow = clients.keyValue.get({ key });
  await expect.poll(() => port.coordination.reads).toBe(1);
  const resent = { requestId, retry: true };
  for (const [options, items, safeToRetry] of [
    [undefined, [resent, { requestId }], true],
    [{ requestId }, [resent, undefined], true],
    [{ retry: true }, [{ requestId }], true],
    [undefined, [resent, undefined], false],
    [undefined, [{ retry: false }, resent], false],
    [{ retry: true }, [undefined], false],
  ] as const) {
    const mutations = items.map(
      (own) => ({ op: { $case: 'put', value: { key, value, options: own } } }) as const,
    );
    const failure = await failureOf(async (call) => {
      for await (const _ of clients.keyValue.batchWrite({ mutations, options }, call));
    });
    expect(failure, JSON.stringify([options, items])).toMatchObject({
      code: 8,
      detail: { writeOutcome: 2, safeToRetry },
    });
  }
  release();
  await slow;
});

test('a full node reports an unknown outcome for a retried write', async () => {
  await start({ requestsInFlightMax: 1 });
  let release: () => void = () => {};
  port.coordination.before = () => new Promise<void>((resolve) => (release = resolve));
  const slow = clients.keyValue.get({ key });
  await expect.poll(() => port.coordination.reads).toBe(1);
  await expectUnknownOfAllWrites(13);
  release();
  await slow;
});

test('a retried write has an unknown outcome if its headers are too long, but not if it is malformed', async () => {
  await start();
  const metadata = Metadata({ 'grpc-previous-rpc-attempts': '2', 'x-pad': 'x'.repeat(8200) });
  const put = { key, value, options: { requestId } };
  expect(await failureOf((options) => clients.keyValue.put(put, { ...options, metadata }))).toMatchObject({
    code: 10,
    detail: { reason: 10, field: 'metadata', writeOutcome: 2, safeToRetry: true },
  });
  const headers = { ':path': '/kindred.v1.KeyValueService/Put', 'grpc-previous-rpc-attempts': '1' };
  const response = await rawCall(port.address, headers, grpcMessage(Buffer.from([0xff, 0xff, 0xff, 0xff])));
  // No node could have parsed the message, so the earlier attempts were not applied either.
  expect(response.grpcStatus).toBe('3');
  expect(response.message).toContain('cannot be parsed');
});

test('a malformed second message on a stream does not report the first as not applied', async () => {
  await start();
  let release: () => void = () => {};
  port.coordination.before = () => new Promise<void>((resolve) => (release = resolve));
  const put = { $case: 'put', value: { key, value } } as const;
  const message = PipelineRequest.encode(PipelineRequest.fromPartial({ operations: [{ id: 1, op: put }] }));
  const malformed = grpcMessage(Buffer.from([0xff, 0xff, 0xff, 0xff]));
  const path = { ':path': '/kindred.v1.KeyValueService/Pipeline' };
  const response = await rawCall(
    port.address,
    path,
    Buffer.concat([grpcMessage(message.finish()), malformed]),
  );
  expect([response.grpcStatus, response.message]).toEqual([
    '10',
    expect.stringContaining('may have been applied'),
  ]);
  expect(port.coordination.writes).toBe(1);
  release();
  // If the first message is malformed, nothing was applied.
  expect((await rawCall(port.address, path, malformed)).grpcStatus).toBe('3');
});

test.each(['default', 'exact'])(
  'bucket %s rejects every retried write that has no request ID',
  async (bucket) => {
    await start({ buckets: [{ ...testBucket, name: 'exact', conflictPolicy: 'linearizable' }] });
    const { keyValue } = clients;
    const request = { key: { ...key, bucket }, value };
    const changes = [{ change: { $case: 'count', value: '1' } } as const];
    const expiry = { $case: 'never', value: true } as const;
    for (const method of ['put', 'delete', 'touch', 'update'] as const) {
      const failure = await failureOf((options) =>
        keyValue[method]({ ...request, changes, expiry }, { ...options, metadata: repeated }),
      );
      expect(failure, method).toMatchObject({
        code: 10,
        detail: { reason: 25, writeOutcome: 2, safeToRetry: false },
      });
    }
    expect(port.coordination.writes).toBe(0);
  },
);

// ---- retry pushback ----

const put = { key, value, options: { requestId } };

test.each(['own', 'node'] as const)(
  '%s HTTP/2: a permanent failure forbids automatic retries',
  async (http2) => {
    await start({ http2, messageBytesMax: 100_000, requestsInFlightMax: 1 });
    const { keyValue } = clients;
    const pushbackOf = async (call: (options: object) => Promise<unknown>): Promise<string | undefined> =>
      (await failureOf(call)).pushback;
    const large = { data: Buffer.alloc(200_000) };
    const long = Metadata({ 'x-pad': 'x'.repeat(9_000) });
    const all = async (responses: AsyncIterable<unknown>): Promise<void> => {
      for await (const _ of responses);
    };
    const mutations = [{ op: { $case: 'put', value: { key, value: large } } as const }];
    expect({
      headers: await pushbackOf((options) => keyValue.put(put, { ...options, metadata: long })),
      key: await pushbackOf((options) => keyValue.put({ ...put, key: { key: Buffer.alloc(0) } }, options)),
      bucket: await pushbackOf((options) => keyValue.put({ ...put, key: { ...key, bucket: 'no' } }, options)),
      message: await pushbackOf((options) => keyValue.put({ ...put, value: large }, options)),
      batch: await pushbackOf((options) => all(keyValue.batchWrite({ mutations }, options))),
      method: (await rawCall(port.address, { ':path': '/no/Method' }, grpcMessage(getRequest))).pushback,
    }).toEqual({ headers: '-1', key: '-1', bucket: '-1', message: '-1', batch: '-1', method: '-1' });

    let release: () => void = () => {};
    port.coordination.before = () => new Promise<void>((resolve) => (release = resolve));
    const slow = keyValue.get({ key });
    await expect.poll(() => port.coordination.reads).toBe(1);
    expect(Number(await pushbackOf((options) => keyValue.put(put, options)))).toBeGreaterThan(0);
    expect(Number(await pushbackOf((options) => keyValue.get({ key }, options)))).toBeGreaterThan(0);
    // The server would reject a retried write without a request ID.
    expect(await pushbackOf((options) => keyValue.put({ key, value }, options))).toBe('-1');
    const drained = port.server.drain(60_000);
    expect(await pushbackOf((options) => keyValue.put(put, options))).toBeUndefined();
    expect(await pushbackOf((options) => keyValue.put({ key, value }, options))).toBe('-1');
    release();
    await slow;
    await drained;
  },
);

test('a permanently rejected write is sent only once', async () => {
  await start();
  const config = readFileSync('docs/develop/service-config-request-ids.json', 'utf8');
  const repeating = clientsOf(port.address, { 'grpc.service_config': config });
  const metadata = Metadata({ 'x-pad': 'x'.repeat(9_000) });
  const failure = await failureOf((options) => repeating.keyValue.put(put, { ...options, metadata }));
  expect(failure).toMatchObject({ code: 8, detail: { reason: 10, writeOutcome: 1 } });
  expect(port.observed).toEqual(['Put rejected 8 10']);
  repeating.channel.close();
});
