/** Tests the rejection of floods, malformed headers and streams above the limit. */

import { afterEach, expect, test } from 'vitest';
import {
  bytes,
  ConnectionServer,
  open,
  response,
  type Served,
} from '../../test/support/grpc/connection-server.ts';
import {
  callHeaders,
  endHeaders,
  endStream,
  frameTypes,
  headerBlock,
} from '../../test/support/grpc/raw-http2.ts';
import { RawHttp2Client, uint32 } from '../../test/support/grpc/raw-http2-client.ts';
import { systemEnv } from '../env/system-env.ts';
import { errorCodes } from './frame.ts';

const server = new ConnectionServer();

afterEach(() => server.stop());

// ---- floods ------------------------------------------------------------------------------------

/** The allowance doesn't refill, however long the machine takes to process a flood. */
function frozenClockEnv() {
  const env = systemEnv();
  return { ...env, clock: { ...env.clock, monotonicMs: () => 0 } };
}

function many(count: number, type: number, flags: number, streamId: number, payload: Uint8Array): Buffer {
  const head = Buffer.alloc(9);
  head.writeUIntBE(payload.length, 0, 3);
  head.writeUInt8(type, 3);
  head.writeUInt8(flags, 4);
  head.writeUInt32BE(streamId, 5);
  return Buffer.concat(Array.from({ length: count }, () => [head, payload]).flat());
}

test.each([
  ['PING', many(30_000, frameTypes.ping, 0, 0, Buffer.alloc(8))],
  ['SETTINGS', many(30_000, frameTypes.settings, 0, 0, Buffer.alloc(0))],
  ['empty DATA frames', many(30_000, frameTypes.data, 0, 1, Buffer.alloc(0))],
  ['unknown frames', many(30_000, 200, 0, 0, Buffer.alloc(0))],
  ['PRIORITY', many(30_000, frameTypes.priority, 0, 1, Buffer.from([0, 0, 0, 3, 0]))],
])('a flood of %s ends the connection', async (_, flood) => {
  await server.start({}, frozenClockEnv());
  const client = new RawHttp2Client(server.port);
  open(client, 1, '/a', endHeaders);
  client.socket.write(flood);
  await expect.poll(() => client.goawayCodes).toEqual([errorCodes.enhanceYourCalm]);
  await expect.poll(() => client.closed).toBe(true);
  await expect.poll(() => (server.served[0] as Served).over).toBeGreaterThan(0);
});

test('a flood of streams that are opened and reset by a stream error closes the connection', async () => {
  await server.start({}, frozenClockEnv());
  const client = new RawHttp2Client(server.port);
  const calls: Buffer[] = [];
  for (let id = 1; id < 20_000; id += 2) {
    calls.push(many(1, frameTypes.headers, endHeaders, id, callHeaders('/a')));
    calls.push(many(1, frameTypes.windowUpdate, 0, id, uint32(0)));
  }
  client.socket.write(Buffer.concat(calls));
  await expect.poll(() => client.goawayCodes).toEqual([errorCodes.enhanceYourCalm]);
  expect(server.served.length).toBeLessThan(5_010);
});

test('an endless header block closes the connection', async () => {
  await server.start();
  for (const part of [Buffer.alloc(16_000, 0x82), Buffer.alloc(0)]) {
    const client = new RawHttp2Client(server.port);
    client.send(frameTypes.headers, 0, 1, callHeaders('/a'));
    for (let i = 0; i < 100; i++) client.send(frameTypes.continuation, 0, 1, part);
    await expect.poll(() => client.goawayCodes).toEqual([errorCodes.enhanceYourCalm]);
  }
  expect(server.served).toEqual([]);
});

test('marks a header compression bomb as too large and keeps the connection open', async () => {
  await server.start();
  const client = new RawHttp2Client(server.port);
  const long = Buffer.concat([
    Buffer.from([0x40, 1, 0x61, 0x7f, 0xa1, 0x1e]),
    Buffer.alloc(4000, 0x78),
    Buffer.alloc(10_000, 0xbe),
  ]);
  client.send(frameTypes.headers, endHeaders | endStream, 1, Buffer.concat([callHeaders('/a'), long]));
  expect((await server.request(0)).isTooLarge).toBe(true);
  const more = Array.from({ length: 200 }, (_, i): [string, string] => [`x-${i}`, 'y']);
  client.send(frameTypes.headers, endHeaders | endStream, 3, callHeaders('/a', more));
  expect((await server.request(1)).isTooLarge).toBe(true);
  // The table keeps the entries from the oversized block.
  const block = Buffer.concat([callHeaders('/b'), Buffer.from([0xbe])]);
  client.send(frameTypes.headers, endHeaders | endStream, 5, block);
  expect((await server.request(2)).path).toBe('/b');
});

test.each([
  ['upper case', [['X-Upper', 'a']]],
  ['connection-specific', [['connection', 'close']]],
  ['te', [['te', 'gzip']]],
  ['a line break in a value', [['x-a', 'a\nb']]],
  ['no name', [['', 'a']]],
  ['an unknown pseudo-header', [[':x', 'a']]],
  ['a pseudo-header after others', [[':authority', 'b']]],
  [
    'two lengths',
    [
      ['content-length', '1'],
      ['content-length', '2'],
    ],
  ],
  ['an invalid length', [['content-length', '-1']]],
] as const)('malformed: %s', async (_, fields) => {
  await server.start();
  const client = new RawHttp2Client(server.port);
  client.send(frameTypes.headers, endHeaders, 1, callHeaders('/a', fields));
  await expect.poll(() => client.resetCode(1)).toBe(errorCodes.protocol);
  client.send(frameTypes.headers, endHeaders | endStream, 3, headerBlock([[':method', 'POST']]));
  await expect.poll(() => client.resetCode(3)).toBe(errorCodes.protocol);
  open(client, 5);
  expect((await server.request(0)).halfClosed).toBe(true);
});

test('rejects streams above the limit, and ignores their later frames', async () => {
  await server.start({ streamsMax: 2 });
  const client = new RawHttp2Client(server.port);
  for (const id of [1, 3, 5]) {
    open(client, id, '/a', endHeaders);
    client.send(frameTypes.data, endStream, id, Buffer.alloc(10));
  }
  await expect.poll(() => client.resetCode(5)).toBe(errorCodes.refusedStream);
  response(await server.request(0), bytes(10));
  await expect.poll(() => client.body(1).length).toBe(10);
  open(client, 7);
  expect((await server.request(2)).path).toBe('/a');
  expect(client.goawayCodes).toEqual([]);
});
