// @module-tag gate

/** Tests overload and clients that don't read their responses. */

import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import { createClientFactory } from 'nice-grpc';
import { HealthDefinition } from 'nice-grpc-server-health';
import { expect, test } from 'vitest';
import { withManualClock } from '../../test/support/fakes/manual-clock.ts';
import {
  type ClientPort,
  type ClientPortOptions,
  type Clients,
  failureOf,
} from '../../test/support/grpc/client-port.ts';
import { portForTest, stillWorks } from '../../test/support/grpc/connected-port.ts';
import { getRequest } from '../../test/support/grpc/raw-call.ts';
import {
  callHeaders,
  endHeaders,
  endStream,
  frame,
  frameTypes,
  grpcMessage,
  preface,
} from '../../test/support/grpc/raw-http2.ts';
import { RawHttp2Client } from '../../test/support/grpc/raw-http2-client.ts';
import { systemEnv } from '../env/system-env.ts';
import { BatchGetRequest, GetRequest } from '../gen/kindred/v1/kv.ts';

let port: ClientPort;
let clients: Clients;

async function start(options: ClientPortOptions = {}): Promise<void> {
  ({ port, clients } = await portForTest(options));
}

const key = { key: Buffer.from('k') };
const value = { data: Buffer.from('x') };

test('calls that are reset immediately cause no work', async () => {
  await start();
  const socket = connect(port.server.port, '127.0.0.1');
  socket.on('error', () => {});
  socket.resume();
  const frames = [preface, frame(frameTypes.settings, 0, 0, Buffer.alloc(0))];
  const cancel = Buffer.from([0, 0, 0, 8]);
  for (let id = 1; id < 400; id += 2) {
    frames.push(frame(frameTypes.headers, endHeaders, id, callHeaders('/kindred.v1.KeyValueService/Get')));
    frames.push(frame(frameTypes.data, endStream, id, grpcMessage(getRequest)));
    frames.push(frame(frameTypes.reset, 0, id, cancel));
  }
  // The response to a final valid call shows that the server has processed all the earlier frames.
  frames.push(frame(frameTypes.headers, endHeaders, 401, callHeaders('/kindred.v1.KeyValueService/Get')));
  frames.push(frame(frameTypes.data, endStream, 401, grpcMessage(getRequest)));
  socket.write(Buffer.concat(frames));
  await expect.poll(() => port.coordination.reads).toBeGreaterThan(0);
  await stillWorks(clients);
  socket.destroy();
  // One read is from the final call, and one is from `stillWorks`.
  expect(port.coordination.reads).toBe(2);
});

test('a full node rejects calls immediately with a retry delay', async () => {
  await start({ requestsInFlightMax: 2 });
  const waiting: (() => void)[] = [];
  port.coordination.before = () => new Promise<void>((resolve) => waiting.push(resolve));
  const running = [clients.keyValue.put({ key, value }), clients.keyValue.put({ key, value })];
  await expect.poll(() => waiting.length).toBe(2);
  const put = { key, value, options: { requestId: Buffer.alloc(16, 7) } };
  const failure = await failureOf((options) => clients.keyValue.put(put, options));
  expect(failure).toMatchObject({ code: 8, detail: { reason: 13, writeOutcome: 1, safeToRetry: true } });
  const waitMs = (failure.detail?.retryAfter?.nanos ?? 0) / 1_000_000;
  expect(waitMs).toBeGreaterThanOrEqual(50);
  expect(waitMs).toBeLessThanOrEqual(101);
  expect(Number(failure.pushback)).toBe(Math.ceil(waitMs));
  expect(port.observed).toContain('Put rejected 8 13');
  for (const resume of waiting) resume();
  await Promise.all(running);
  port.coordination.before = () => {};
  await stillWorks(clients);
  expect(port.server.requestsInFlight).toBe(0);
  expect(port.server.bytesInFlight).toBe(0);
});

test('bytes in flight are bounded too', async () => {
  await start({ bytesInFlightMax: 1500 });
  const waiting: (() => void)[] = [];
  port.coordination.before = () => new Promise<void>((resolve) => waiting.push(resolve));
  const big = { data: Buffer.alloc(1000) };
  const running = clients.keyValue.put({ key, value: big });
  await expect.poll(() => waiting.length).toBe(1);
  expect(
    (await failureOf((options) => clients.keyValue.put({ key, value: big }, options))).detail?.reason,
  ).toBe(13);
  for (const resume of waiting) resume();
  await running;
});

/** Opens a client that calls one method and never reads the responses. */
function neverReading(
  method: string,
  request: Uint8Array,
  count: number,
): { rejected: number; close(): void } {
  const session = connectHttp2(`http://${port.address}`, { settings: { initialWindowSize: 0 } });
  session.on('error', () => {});
  const state = { rejected: 0, close: () => session.destroy() };
  for (let i = 0; i < count; i++) {
    const stream = session.request({
      ':method': 'POST',
      ':path': `/kindred.v1.KeyValueService/${method}`,
      'content-type': 'application/grpc',
      te: 'trailers',
    });
    stream.on('error', () => {});
    stream.on('response', (headers) => {
      if (headers['grpc-status'] === '8') state.rejected++;
    });
    stream.end(grpcMessage(request));
  }
  return state;
}

const mebibyte = 1024 * 1024;

test("counts unread responses, and rejects only their connection's reads above the limit", async () => {
  await start({ bytesInFlightMax: 8 * mebibyte });
  await clients.keyValue.put({ key, value: { data: Buffer.alloc(mebibyte - 1024) } });
  const request = GetRequest.encode(GetRequest.fromPartial({ key })).finish();
  const silent = neverReading('Get', request, 100);
  await expect.poll(() => port.coordination.reads + silent.rejected).toBeGreaterThanOrEqual(100);
  await expect.poll(() => silent.rejected).toBeGreaterThanOrEqual(92);
  expect(port.server.bytesInFlight).toBeGreaterThan(6 * mebibyte);
  expect(port.server.bytesInFlight).toBeLessThanOrEqual(8 * mebibyte);
  expect((await clients.keyValue.get({ key })).versions).toHaveLength(1);
  // Each further connection gets one response, until the headroom is gone too.
  const others = Array.from({ length: 6 }, () => neverReading('Get', request, 1));
  await expect.poll(() => others.filter(({ rejected }) => rejected > 0).length).toBeGreaterThanOrEqual(2);
  expect(port.server.bytesInFlight).toBeLessThanOrEqual(12 * mebibyte);
  expect(await failureOf((options) => clients.keyValue.get({ key }, options))).toMatchObject({
    code: 8,
    detail: { reason: 13, safeToRetry: true },
  });
  for (const client of [silent, ...others]) client.close();
  await expect.poll(() => port.server.bytesInFlight).toBe(0);
  expect((await clients.keyValue.get({ key })).versions).toHaveLength(1);
});

test('the unread streams of one connection do not fail the calls of another', async () => {
  await start({ bytesInFlightMax: 8 * mebibyte });
  await clients.keyValue.put({ key, value: { data: Buffer.alloc(mebibyte / 4) } });
  const batch = BatchGetRequest.fromPartial({ keys: [key, key] });
  const silent = neverReading('BatchGet', BatchGetRequest.encode(batch).finish(), 100);
  await expect.poll(() => port.server.bytesInFlight).toBeGreaterThan(8 * mebibyte);
  expect(await Array.fromAsync(clients.keyValue.batchGet(batch))).not.toEqual([]);
  await stillWorks(clients);
  silent.close();
  await expect.poll(() => port.server.bytesInFlight).toBe(0);
});

test('a full node resets responses that stay unread for the maximum call duration', async () => {
  const { env, time } = withManualClock(systemEnv());
  await start({ env, bytesInFlightMax: 4 * mebibyte, requestMsMax: 200 });
  await clients.keyValue.put({ key, value: { data: Buffer.alloc(mebibyte - 1024) } });
  const request = GetRequest.encode(GetRequest.fromPartial({ key })).finish();
  const silent = neverReading('Get', request, 20);
  await expect.poll(() => silent.rejected).toBeGreaterThan(0);
  await expect
    .poll(() => {
      time.advance(1_000);
      return port.server.bytesInFlight;
    })
    .toBe(0);
  expect((await clients.keyValue.get({ key })).versions).toHaveLength(1);
  silent.close();
});

test.each([
  ['Get', getRequest],
  ['BatchGet', BatchGetRequest.encode(BatchGetRequest.fromPartial({ keys: [key] })).finish()],
])('a full node does not reset a client that reads the %s response slowly', async (method, request) => {
  const { env, time } = withManualClock(systemEnv());
  await start({ env, bytesInFlightMax: 1.75 * mebibyte, requestMsMax: 5_000 });
  await clients.keyValue.put({ key, value: { data: Buffer.alloc(mebibyte - 1024) } });
  const [slow, stalled] = [new RawHttp2Client(port.server.port), new RawHttp2Client(port.server.port)];
  for (const client of [slow, stalled]) {
    client.send(frameTypes.headers, endHeaders, 1, callHeaders(`/kindred.v1.KeyValueService/${method}`));
    client.send(frameTypes.data, endStream, 1, grpcMessage(request));
    await expect.poll(() => client.body(1).length).toBe(65_535);
  }
  expect(await failureOf((options) => clients.keyValue.get({ key }, options))).toMatchObject({ code: 8 });
  time.advance(3_000);
  const take = (bytes: number): void => {
    slow.widen(0, bytes);
    slow.widen(1, bytes);
  };
  take(16_384);
  await expect.poll(() => slow.body(1).length).toBeGreaterThan(65_535);
  time.advance(3_000);
  await expect.poll(() => stalled.resetCode(1)).toBe(8);
  take(mebibyte);
  const isWhole = (): boolean => slow.body(1).length > mebibyte - 1024;
  await expect.poll(() => isWhole() || slow.resetCode(1) !== undefined).toBe(true);
  for (const { socket } of [slow, stalled]) socket.destroy();
  expect(isWhole()).toBe(true);
});

test('an unread batch pauses after a few responses', async () => {
  await start();
  await clients.keyValue.put({ key, value: { data: Buffer.alloc(mebibyte - 1024) } });
  const batch = BatchGetRequest.fromPartial({ keys: Array.from({ length: 500 }, () => key) });
  const silent = neverReading('BatchGet', BatchGetRequest.encode(batch).finish(), 1);
  await expect.poll(() => port.server.bytesInFlight).toBeGreaterThan(mebibyte);
  await stillWorks(clients);
  expect(port.coordination.reads).toBeLessThan(40);
  silent.close();
  await expect.poll(() => port.server.requestsInFlight + port.server.bytesInFlight).toBe(0);
});

test('an overloaded node rejects late calls but still serves health checks', async () => {
  const { env, time } = withManualClock(systemEnv());
  await start({ env, queueMsMax: 20, streamsPerConnectionMax: 1_000 });
  // Every operation blocks the thread for 5 ms of virtual time.
  port.coordination.before = () => time.stall(5);
  const health = createClientFactory().create(HealthDefinition, clients.channel);
  let rejected = 0;
  let served = 0;
  // Each of the 400 clients sends a new call as soon as it gets a response, so the queue never shrinks.
  const calls = Array.from({ length: 400 }, async () => {
    while (rejected <= 100) {
      await failureOf((options) => clients.keyValue.put({ key, value }, options)).then(
        (failure) => {
          rejected++;
          expect(failure).toMatchObject({
            code: 8,
            detail: { reason: 13, writeOutcome: 1, safeToRetry: true },
          });
          expect(failure.detail?.retryAfter?.nanos).toBeGreaterThan(0);
        },
        () => served++,
      );
    }
  });
  const healthy = await health.check({ service: '' });
  expect(healthy.status).toBe(1);
  await Promise.all(calls);
  // A 100 ms burst is not rejected.
  expect(served).toBeGreaterThan(10);
  port.coordination.before = () => {};
  await stillWorks(clients);
});
