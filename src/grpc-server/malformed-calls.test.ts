// @module-tag gate

/** Every malformed call gets a well-defined response. */

import { connect } from 'node:net';
import { gzipSync } from 'node:zlib';
import { Metadata } from 'nice-grpc';
import { describe, expect, test } from 'vitest';
import {
  type ClientPort,
  type ClientPortOptions,
  type Clients,
  failureOf,
} from '../../test/support/grpc/client-port.ts';
import { portForTest, stillWorks } from '../../test/support/grpc/connected-port.ts';
import { getRequest, rawCall } from '../../test/support/grpc/raw-call.ts';
import { callHeaders, endHeaders, frameTypes, grpcMessage } from '../../test/support/grpc/raw-http2.ts';
import { RawHttp2Client } from '../../test/support/grpc/raw-http2-client.ts';
import { BatchWriteRequest, PipelineRequest, PutRequest } from '../gen/kindred/v1/kv.ts';
import { detailsTrailer, errorDetailOf } from './error-detail.ts';

let port: ClientPort;
let clients: Clients;

async function start(options: ClientPortOptions = {}): Promise<void> {
  ({ port, clients } = await portForTest(options));
}

const key = { key: Buffer.from('k') };
const value = { data: Buffer.from('x') };

test('accepts messages up to the limit, and rejects larger ones with RESOURCE_EXHAUSTED', async () => {
  await start({ messageBytesMax: 100_000 });
  const below = PutRequest.fromPartial({ key, value: { data: Buffer.alloc(99_900) } });
  await clients.keyValue.put(below);
  const above = await failureOf((options) =>
    clients.keyValue.put({ key, value: { data: Buffer.alloc(100_000) } }, options),
  );
  expect(above).toMatchObject({ code: 8, detail: { reason: 10, writeOutcome: 1 } });
  await stillWorks(clients);
});

test('accepts headers up to the limit, and rejects larger ones with RESOURCE_EXHAUSTED and a detail', async () => {
  await start();
  const call = (bytes: number) => (options: object) =>
    clients.keyValue.put({ key, value }, { ...options, metadata: Metadata({ 'x-pad': 'x'.repeat(bytes) }) });
  await call(7000)({});
  expect(await failureOf(call(8200))).toMatchObject({
    code: 8,
    detail: { reason: 10, field: 'metadata', writeOutcome: 1 },
  });
  await stillWorks(clients);
});

/** Expands to 200 MB. Repeating one gzip member is much faster than compressing that much. */
const gzipBomb = Buffer.concat(Array(200).fill(gzipSync(Buffer.alloc(1_000_000))));

test.each([
  ['a message that does not parse', grpcMessage(Buffer.from([0xff, 0xff, 0xff, 0xff])), {}, ['3']],
  ['a number beyond 2^53', grpcMessage(Buffer.from([10, 2, 18, 0x99])), {}, ['3']],
  ['no message at all', undefined, {}, ['12', '13']],
  [
    'two messages on a unary call',
    Buffer.concat([grpcMessage(getRequest), grpcMessage(getRequest)]),
    {},
    ['12'],
  ],
  ['a length of 4 GiB', grpcMessage(getRequest, 0, 0xffffffff), {}, ['8']],
  ['half a message', grpcMessage(getRequest, 0, 1000), {}, ['12', '13', '3', undefined]],
  ['the compression flag without an encoding', grpcMessage(getRequest, 1), {}, ['13']],
  ['gzip garbage', grpcMessage(Buffer.from('garbage'), 1), { 'grpc-encoding': 'gzip' }, ['13']],
  ['a gzip bomb', grpcMessage(gzipBomb, 1), { 'grpc-encoding': 'gzip' }, ['8']],
  ['an unknown encoding', grpcMessage(getRequest, 1), { 'grpc-encoding': 'nonsense' }, ['12']],
  ['an unknown method', grpcMessage(getRequest), { ':path': '/kindred.v1.KeyValueService/Nothing' }, ['12']],
  ['a peer service', grpcMessage(getRequest), { ':path': '/kindred.peer.v1.PeerService/Data' }, ['12']],
] as const)('%s gets a well-defined response', async (_, body, headers, expected) => {
  await start();
  const response = await rawCall(port.address, headers, body);
  expect(expected).toContain(response.grpcStatus);
  await stillWorks(clients);
  expect(port.incidents).toEqual([]);
});

const putRequest = PutRequest.encode(PutRequest.fromPartial({ key, value })).finish();
const batchRequest = BatchWriteRequest.encode(
  BatchWriteRequest.fromPartial({ mutations: [{ op: { $case: 'put', value: { key, value } } }] }),
).finish();
const twoTimeouts = { 'grpc-timeout': ['5S', '6S'] };
const manyHeaders = Object.fromEntries(Array.from({ length: 130 }, (_, at) => [`x-${at}`, 'y']));
const pipelineMessage = (bytes: number): Buffer =>
  grpcMessage(
    PipelineRequest.encode(
      PipelineRequest.fromPartial({
        operations: [
          { id: bytes, op: { $case: 'put', value: { key, value: { data: Buffer.alloc(bytes) } } } },
        ],
      }),
    ).finish(),
  );
const service = '/kindred.v1.KeyValueService';

// Reason 21 is INVALID_REQUEST, 10 is TOO_LARGE.
describe.each(['own', 'node'] as const)(
  '%s HTTP/2: an unreadable write is reported as not applied',
  (http2) => {
    test.each([
      ['too large', 'Put', grpcMessage(Buffer.alloc(100_001)), {}, 8, 10],
      ['too large and truncated', 'Put', grpcMessage(putRequest, 0, 100_001), {}, 8, 10],
      ['two messages', 'Put', Buffer.concat([grpcMessage(putRequest), grpcMessage(putRequest)]), {}, 12, 21],
      ['no message', 'Put', undefined, {}, 12, 21],
      ['compressed without an encoding', 'Put', grpcMessage(putRequest, 1), {}, 13, 21],
      ['an unknown encoding', 'Put', grpcMessage(putRequest, 1), { 'grpc-encoding': 'nonsense' }, 12, 21],
      ['gzip garbage', 'Put', grpcMessage(Buffer.from('no'), 1), { 'grpc-encoding': 'gzip' }, 13, 21],
      [
        'too large after decompression',
        'Put',
        grpcMessage(gzipSync(Buffer.alloc(100_001)), 1),
        { 'grpc-encoding': 'gzip' },
        8,
        10,
      ],
      ['a batch that is too large', 'BatchWrite', grpcMessage(Buffer.alloc(100_001)), {}, 8, 10],
      ['a pipeline whose first message is too large', 'Pipeline', pipelineMessage(100_001), {}, 8, 10],
      [
        'a batch that is compressed without an encoding',
        'BatchWrite',
        grpcMessage(batchRequest, 1),
        {},
        13,
        21,
      ],
      [
        'a pipeline that is compressed without an encoding',
        'Pipeline',
        pipelineMessage(1).fill(1, 0, 1),
        {},
        13,
        21,
      ],
      ['unknown flags', 'BatchWrite', grpcMessage(batchRequest, 2), { 'grpc-encoding': 'gzip' }, 13, 21],
      ['a pipeline that ends within a message', 'Pipeline', pipelineMessage(1).subarray(0, -3), {}, 13, 21],
      ['a pipeline that ends within a prefix', 'Pipeline', pipelineMessage(1).subarray(0, 2), {}, 13, 21],
      ['the method GET', 'Put', grpcMessage(putRequest), { ':method': 'GET' }, 13, 21],
      ['JSON', 'Put', grpcMessage(putRequest), { 'content-type': 'application/grpc+json' }, 13, 21],
      ['gRPC-Web', 'Put', grpcMessage(putRequest), { 'content-type': 'application/grpc-web' }, 13, 21],
      ['a malformed timeout', 'Put', grpcMessage(putRequest), { 'grpc-timeout': 'x' }, 13, 21],
      ['a negative timeout', 'BatchWrite', grpcMessage(batchRequest), { 'grpc-timeout': '-1S' }, 13, 21],
      ['two timeouts', 'Put', grpcMessage(putRequest), twoTimeouts, 13, 21],
      ['a huge header', 'Put', grpcMessage(putRequest), { 'x-pad': 'a'.repeat(70_000) }, 8, 10],
      ['too many headers', 'Put', grpcMessage(putRequest), manyHeaders, 8, 10],
      ['an unknown method', 'Append', grpcMessage(putRequest), {}, 12, 21],
    ] as const)('%s', async (_, method, body, headers, code, reason) => {
      await start({ http2, messageBytesMax: 100_000 });
      const path = { ':path': `${service}/${method}`, ...headers };
      const response = await rawCall(port.address, path, body);
      expect(response).toMatchObject({
        grpcStatus: String(code),
        pushback: '-1',
        encodings: 'identity,deflate,gzip',
        detail: { reason, writeOutcome: 1, safeToRetry: true },
      });
      expect(port.observed).toEqual(method === 'Append' ? [] : [`${method} rejected ${code} ${reason}`]);
      // An earlier attempt may have reached a node that accepts such requests.
      const repeated = await rawCall(port.address, { ...path, 'grpc-previous-rpc-attempts': '1' }, body);
      expect(repeated).toMatchObject({ grpcStatus: '10', detail: { reason, writeOutcome: 2 } });
      expect(port.coordination.writes).toBe(0);
    });

    test.each([
      [{ ':method': 'GET' }, 405],
      [{ 'content-type': 'application/grpc+json' }, 415],
      [{ 'content-type': 'application/grpc; charset=utf-8' }, 200],
    ])('the HTTP status of a call with %o is %i', async (headers, httpStatus) => {
      await start({ http2 });
      const response = await rawCall(port.address, headers, grpcMessage(getRequest));
      expect(response).toMatchObject({ httpStatus, grpcStatus: httpStatus === 200 ? '0' : '13' });
    });

    test('a read has no outcome', async () => {
      await start({ http2, messageBytesMax: 100_000 });
      const response = await rawCall(port.address, {}, grpcMessage(Buffer.alloc(100_001)));
      expect(response).toMatchObject({ grpcStatus: '8', detail: { reason: 10, writeOutcome: 0 } });
    });

    test('an oversized second message in a pipeline does not report the first as not applied', async () => {
      await start({ http2, messageBytesMax: 100_000 });
      port.coordination.before = () => new Promise<void>(() => {});
      const client = new RawHttp2Client(port.server.port);
      client.send(frameTypes.headers, endHeaders, 1, callHeaders(`${service}/Pipeline`, []));
      client.send(frameTypes.data, 0, 1, pipelineMessage(1));
      await expect.poll(() => port.coordination.writes).toBe(1);
      client.send(frameTypes.data, 0, 1, pipelineMessage(100_001).subarray(0, 1_000));
      await expect.poll(() => client.headers.at(-1)?.['grpc-status']).toBe('10');
      const detail = errorDetailOf(Buffer.from(client.headers.at(-1)?.[detailsTrailer] ?? '', 'base64'));
      expect(detail).toMatchObject({ reason: 10, writeOutcome: 2 });
      client.socket.destroy();
    });
  },
);

test('rejects non-gRPC requests at the HTTP level', async () => {
  await start();
  expect(
    (await rawCall(port.address, { 'content-type': 'text/plain' }, grpcMessage(getRequest))).httpStatus,
  ).toBe(415);
  const garbage = connect(port.server.port, '127.0.0.1');
  garbage.on('error', () => {});
  garbage.write('GET / HTTP/1.1\r\nHost: x\r\n\r\n');
  await new Promise<void>((resolve) => {
    garbage.on('close', () => resolve());
    garbage.resume();
  });
  await stillWorks(clients);
});
