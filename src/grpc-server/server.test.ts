/** Tests health, draining, connections and reflection on the client port. */

import { connect, type Socket } from 'node:net';
import { createClientFactory } from 'nice-grpc';
import { HealthDefinition } from 'nice-grpc-server-health';
import { expect, test } from 'vitest';
import { withLateTimers } from '../../test/support/fakes/late-timers.ts';
import {
  type ClientPort,
  type ClientPortOptions,
  type Clients,
  failureOf,
} from '../../test/support/grpc/client-port.ts';
import { portForTest, stillWorks } from '../../test/support/grpc/connected-port.ts';
import { getRequest, rawCall } from '../../test/support/grpc/raw-call.ts';
import {
  callHeaders,
  endHeaders,
  endStream,
  frameTypes,
  grpcMessage,
} from '../../test/support/grpc/raw-http2.ts';
import { RawHttp2Client } from '../../test/support/grpc/raw-http2-client.ts';
import type { GetResponse } from '../gen/kindred/v1/kv.ts';

let port: ClientPort;
let clients: Clients;

async function start(options: ClientPortOptions = {}): Promise<void> {
  ({ port, clients } = await portForTest(options));
}

const key = { key: Buffer.from('k') };
const value = { data: Buffer.from('x') };

// ---- both HTTP/2 implementations ----

function versionBytes(response: GetResponse | undefined): number {
  const content = response?.versions[0]?.body;
  return content?.$case === 'value' ? content.value.data.length : 0;
}

test.each(['own', 'node'] as const)(
  '%s HTTP/2: serves calls, streams, and clients without a header table',
  async (http2) => {
    await start({ http2 });
    await stillWorks(clients);
    const found: number[] = [];
    const large = { data: Buffer.alloc(1_000_000, 'not the same everywhere') };
    await clients.keyValue.put({ key: { key: Buffer.from('large') }, value: large });
    const keys = ['k', 'large', 'large', 'absent'].map((name) => ({ key: Buffer.from(name) }));
    for await (const { result } of clients.keyValue.batchGet({ keys })) {
      found.push(versionBytes(result));
    }
    expect(found.sort((a, b) => a - b)).toEqual([0, 1, 1_000_000, 1_000_000]);
    expect(versionBytes(await clients.keyValue.get({ key: { key: Buffer.from('large') } }))).toBe(1_000_000);
    for (const settings of [{}, { headerTableSize: 0 }, { initialWindowSize: 100 }]) {
      expect(await rawCall(port.address, {}, grpcMessage(getRequest), settings)).toMatchObject({
        grpcStatus: '0',
        reset: 0,
      });
    }
  },
);

test.each(['own', 'node'] as const)('%s HTTP/2: metadata may start or end with a space', async (http2) => {
  await start({ http2 });
  const client = new RawHttp2Client(port.server.port);
  const head = callHeaders('/kindred.v1.KeyValueService/Get', [
    ['x-name', ' Ada '],
    ['x-tab', '\t'],
  ]);
  client.send(frameTypes.headers, endHeaders, 1, head);
  client.send(frameTypes.data, endStream, 1, grpcMessage(getRequest));
  await expect.poll(() => client.headers.at(-1)?.['grpc-status']).toBe('0');
  client.socket.destroy();
});

// ---- health and draining -------------------------------------------------------------------

test('health reports known and unknown services, and notifies watches of a drain', async () => {
  await start();
  const health = createClientFactory().create(HealthDefinition, clients.channel);
  expect((await health.check({ service: '' })).status).toBe(1);
  expect((await health.check({ service: 'kindred.v1.KeyValueService' })).status).toBe(1);
  expect(await failureOf((options) => health.check({ service: 'nobody' }, options))).toMatchObject({
    code: 5,
  });
  const seen: number[] = [];
  const watching = (async () => {
    for await (const { status } of health.watch({ service: '' })) seen.push(status);
  })();
  await expect.poll(() => seen).toEqual([1]);
  await port.server.drain(1000);
  await expect.poll(() => seen).toEqual([1, 2]);
  expect((await health.check({ service: '' })).status).toBe(2);
  await port.stop();
  await watching.catch(() => {});
});

test('the health of a service follows the readiness of the node, while the server stays healthy', async () => {
  let isReady = false;
  await start({ isReady: () => isReady });
  const health = createClientFactory().create(HealthDefinition, clients.channel);
  const service = 'kindred.v1.KeyValueService';
  expect([await health.check({ service: '' }), await health.check({ service })]).toEqual([
    { status: 1 },
    { status: 2 },
  ]);
  const seen: number[] = [];
  for await (const { status } of health.watch({ service })) {
    isReady = true;
    if (seen.push(status) === 2) break;
  }
  expect(seen).toEqual([2, 1]);
});

test('a draining node rejects new calls with NODE_DRAINING and finishes accepted calls', async () => {
  // Neither the drain nor the close may time out.
  await start({ env: withLateTimers().env });
  let release: () => void = () => {};
  port.coordination.before = () => new Promise<void>((resolve) => (release = resolve));
  const slow = clients.keyValue.put({ key, value });
  await expect.poll(() => port.coordination.writes).toBe(1);
  const drained = port.server.drain(5000);
  const failure = await failureOf((options) => clients.keyValue.put({ key, value }, options));
  expect(failure).toMatchObject({ code: 14, detail: { reason: 23, writeOutcome: 1, safeToRetry: true } });
  expect((await failureOf((options) => clients.keyValue.get({ key }, options))).detail).toMatchObject({
    reason: 23,
    writeOutcome: 0,
  });
  // The port closes as soon as the last handler finishes. Its response must still arrive.
  const stopped = drained.then(async (all) => {
    await port.server.close();
    return all;
  });
  release();
  expect((await slow).dot?.counter).toBe(1);
  expect(await stopped).toBe(true);
});

test('draining times out, and closing aborts the remaining calls', async () => {
  await start();
  port.coordination.before = () => new Promise<void>(() => {});
  const stuck = failureOf((options) => clients.keyValue.get({ key }, options));
  await expect.poll(() => port.coordination.reads).toBe(1);
  expect(await port.server.drain(50)).toBe(false);
  await port.stop();
  expect(await stuck).toMatchObject({ code: 14, detail: undefined });
});

// ---- connections -------------------------------------------------------------------------

test('limits the number of streams per connection', async () => {
  await start({ streamsPerConnectionMax: 4 });
  const waiting: (() => void)[] = [];
  port.coordination.before = () => new Promise<void>((resolve) => waiting.push(resolve));
  const calls = Array.from({ length: 20 }, () => clients.keyValue.get({ key }));
  await expect.poll(() => waiting.length).toBe(4);
  let most = 0;
  await expect
    .poll(() => {
      most = Math.max(most, waiting.length);
      for (const resume of waiting.splice(0)) resume();
      return port.coordination.reads;
    })
    .toBe(20);
  for (const resume of waiting.splice(0)) resume();
  await Promise.all(calls);
  expect(most).toBe(4);
});

test('immediately closes connections above the limit', async () => {
  await start({ connectionsMax: 3 });
  await stillWorks(clients);
  const sockets: Socket[] = [];
  let closed = 0;
  for (let i = 0; i < 6; i++) {
    const socket = connect(port.server.port, '127.0.0.1');
    socket.on('error', () => {});
    socket.on('close', () => closed++);
    socket.resume();
    sockets.push(socket);
  }
  await expect.poll(() => closed).toBe(4);
  expect(port.server.connections).toBe(3);
  for (const socket of sockets) socket.destroy();
  await expect.poll(() => port.server.connections).toBe(1);
  await stillWorks(clients);
});

// ---- reflection --------------------------------------------------------------------------

test('always-on services accept only short requests', async () => {
  await start();
  for (const path of [
    '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo',
    '/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo',
    '/grpc.health.v1.Health/Check',
    '/grpc.health.v1.Health/Watch',
  ]) {
    const name = Buffer.alloc(5000, 0x61);
    const request = Buffer.concat([Buffer.from([0x0a, 0x88, 0x27]), name]);
    const response = await rawCall(port.address, { ':path': path }, grpcMessage(request));
    expect([path, response.grpcStatus, response.body.length]).toEqual([path, '3', 0]);
    expect(response.message).toContain('5,003 bytes');
  }
});

test.each(['v1', 'v1alpha'])(
  'reflection %s: lists and describes services, and survives an unterminated group',
  async (version) => {
    await start();
    const path = `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`;
    const ask = async (request: Uint8Array): Promise<string> =>
      (await rawCall(port.address, { ':path': path }, grpcMessage(request))).body;
    const query = (field: number, name: string): Buffer =>
      Buffer.concat([Buffer.from([field * 8 + 2, name.length]), Buffer.from(name)]);
    const listed = await ask(query(7, ''));
    expect(listed).toContain('kindred.v1.KeyValueService');
    expect(listed).toContain('grpc.health.v1.Health');
    expect(listed).not.toContain('kindred.peer');
    expect(await ask(query(4, 'grpc.health.v1.Health'))).toContain('grpc/health/v1/health.proto');
    for (const symbol of [
      'kindred.v1.KeyValueService',
      'kindred.v1.KeyValueService.Get',
      'kindred.v1.GetResponse.State',
    ]) {
      const found = await ask(query(4, symbol));
      // The response has the file and its imports.
      for (const file of [
        'kindred/v1/kv.proto',
        'kindred/v1/types.proto',
        'google/protobuf/duration.proto',
      ]) {
        expect(found).toContain(file);
      }
    }
    expect(await ask(query(3, 'kindred/v1/bucket.proto'))).toContain('BucketService');
    expect(await ask(query(4, 'kindred.peer.v1.PeerService'))).toContain('no such symbol');
    expect(await ask(Buffer.from([5 * 8 + 2, 0]))).toContain('no extensions');
    expect(await ask(Buffer.alloc(0))).toContain('unsupported reflection request');
    // google-protobuf loops forever on the first of these inputs.
    for (const endless of [[0x0b], [0x0b, 0x08, 0x01], Array(10_000).fill(0x0b), [0x0c]]) {
      const response = await rawCall(port.address, { ':path': path }, grpcMessage(Buffer.from(endless)));
      expect(response.grpcStatus).toBe('3');
    }
    await stillWorks(clients);
  },
);
