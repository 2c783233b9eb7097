/** Tests flow control in both directions, and clients that don't read. Cases that h2spec covers are omitted. */

import type { Socket } from 'node:net';
import { afterEach, expect, test } from 'vitest';
import {
  bytes,
  ConnectionServer,
  heading,
  open,
  response,
} from '../../test/support/grpc/connection-server.ts';
import { endHeaders, frameTypes } from '../../test/support/grpc/raw-http2.ts';
import { RawHttp2Client, uint32 } from '../../test/support/grpc/raw-http2-client.ts';
import { uploadWindow } from '../core/admission/upload-window.ts';
import { errorCodes, settings, windowMax } from './frame.ts';

const server = new ConnectionServer();

afterEach(() => server.stop());

function settingBytes(id: number, value: number): Buffer {
  return Buffer.concat([Buffer.from([0, id]), uint32(value)]);
}

// ---- send windows ----

test('a response respects its stream window, even a negative one', async () => {
  await server.start();
  const client = new RawHttp2Client(server.port, [[settings.initialWindowSize, 10]]);
  open(client, 1);
  const body = bytes(100);
  const one = await server.request(0);
  response(one, body);
  await expect.poll(() => client.body(1).length).toBe(10);
  // With 10 bytes sent and a new size of 4, the window is -6.
  client.send(frameTypes.settings, 0, 0, settingBytes(settings.initialWindowSize, 4));
  client.widen(1, 6);
  client.send(frameTypes.ping, 0, 0, Buffer.alloc(8));
  await expect.poll(() => client.of(frameTypes.ping).length).toBe(1);
  expect(client.body(1).length).toBe(10);
  client.widen(1, 5);
  await expect.poll(() => client.body(1).length).toBe(15);
  expect(one.over).toBeUndefined();
  client.widen(1, 1000);
  await expect.poll(() => one.over).toBe(errorCodes.none);
  await expect.poll(() => client.body(1).equals(body)).toBe(true);
});

test('streams share the connection window, and headers are exempt', async () => {
  await server.start();
  const client = new RawHttp2Client(server.port, [[settings.initialWindowSize, windowMax]]);
  for (const id of [1, 3, 5]) open(client, id);
  await server.request(2);
  const body = bytes(100_000);
  for (const one of server.served) response(one, body);
  await expect.poll(() => client.body(1).length + client.body(3).length + client.body(5).length).toBe(65_535);
  await expect.poll(() => client.of(frameTypes.headers).length).toBe(3);
  client.widen(0, windowMax - 65_535);
  for (const id of [1, 3, 5]) await expect.poll(() => client.body(id).equals(body)).toBe(true);
});

test('response headers are not blocked, and frames respect the maximum size', async () => {
  await server.start();
  const client = new RawHttp2Client(server.port, [
    [settings.initialWindowSize, windowMax],
    [settings.maxFrameSize, 16_384],
  ]);
  client.widen(0, 1_000_000);
  open(client, 1);
  response(await server.request(0), bytes(200_000));
  await expect.poll(() => client.body(1).length).toBe(200_000);
  expect(Math.max(...client.of(frameTypes.data).map(({ payload }) => payload.length))).toBe(16_384);
});

test('acknowledges SETTINGS before sending DATA that the new window allows', async () => {
  await server.start();
  const client = new RawHttp2Client(server.port, [[settings.initialWindowSize, 10]]);
  open(client, 1);
  response(await server.request(0), bytes(100));
  await expect.poll(() => client.body(1).length).toBe(10);
  client.frames.length = 0;
  client.send(frameTypes.settings, 0, 0, settingBytes(settings.initialWindowSize, 1000));
  await expect.poll(() => client.body(1).length).toBe(90);
  expect(client.frames[0]).toMatchObject({ type: frameTypes.settings, flags: 1 });
});

test('SETTINGS that make a window too large end the connection', async () => {
  await server.start();
  const client = new RawHttp2Client(server.port);
  open(client, 1);
  await server.request(0);
  client.widen(1, 100_000);
  client.send(frameTypes.settings, 0, 0, settingBytes(settings.initialWindowSize, windowMax));
  await expect.poll(() => client.goawayCodes).toEqual([errorCodes.flowControl]);
});

// ---- receive windows ----

test('resets a stream that exceeds its window, and keeps the connection open', async () => {
  await server.start();
  const client = new RawHttp2Client(server.port);
  open(client, 1, '/a', endHeaders);
  for (let i = 0; i < 5; i++) client.send(frameTypes.data, 0, 1, Buffer.alloc(16_384));
  await expect.poll(() => client.resetCode(1)).toBe(errorCodes.flowControl);
  expect((await server.request(0)).over).toBe(errorCodes.flowControl);
  open(client, 3);
  response(await server.request(1), bytes(10));
  await expect.poll(() => client.body(3).length).toBe(10);
});

test('sends WINDOW_UPDATE after the bytes are consumed', async () => {
  await server.start();
  const client = new RawHttp2Client(server.port);
  open(client, 1, '/a', endHeaders);
  for (let i = 0; i < 3; i++) client.send(frameTypes.data, 0, 1, Buffer.alloc(16_384));
  const one = await server.request(0);
  await expect.poll(() => one.bytes).toBe(3 * 16_384);
  expect(client.of(frameTypes.windowUpdate, 1)).toEqual([]);
  one.stream.credit(3 * 16_384);
  await expect.poll(() => client.of(frameTypes.windowUpdate, 1)[0]?.payload.readUInt32BE(0)).toBe(3 * 16_384);
});

test('high-latency clients get larger windows until the shared budget runs out', async () => {
  server.uploadBytes = uploadWindow(60_000);
  await server.start();
  const client = new RawHttp2Client(server.port);
  await expect.poll(() => client.of(frameTypes.settings).length).toBeGreaterThan(0);
  // The client acknowledges SETTINGS late to simulate high latency.
  server.clockAheadMs = 60_000;
  client.send(frameTypes.settings, 1, 0, Buffer.alloc(0));
  for (const id of [1, 3]) {
    open(client, id, '/a', endHeaders);
    for (let i = 0; i < 2; i++) client.send(frameTypes.data, 0, id, Buffer.alloc(16_384));
    (await server.request((id - 1) / 2)).stream.credit(2 * 16_384);
  }
  const room = (id: number): number | undefined =>
    client.of(frameTypes.windowUpdate, id)[0]?.payload.readUInt32BE(0);
  await expect.poll(() => room(3)).toBe(2 * 16_384);
  expect(room(1)).toBe(2 * 16_384 + uploadWindow(60_000) - 65_535);
  // A closed stream releases its share for the next stream.
  client.send(frameTypes.reset, 0, 1, uint32(errorCodes.cancel));
  await expect.poll(() => server.served[0]?.over).toBe(errorCodes.cancel);
  client.send(frameTypes.data, 0, 3, Buffer.alloc(16_384));
  client.send(frameTypes.data, 0, 3, Buffer.alloc(16_384));
  await expect.poll(() => server.served[1]?.bytes).toBe(4 * 16_384);
  server.served[1]?.stream.credit(2 * 16_384);
  await expect.poll(() => client.of(frameTypes.windowUpdate, 3).length).toBe(2);
  expect(client.of(frameTypes.windowUpdate, 3)[1]?.payload.readUInt32BE(0)).toBe(room(1));
});

test('unconsumed bytes block their stream, but not the connection', async () => {
  await server.start();
  const client = new RawHttp2Client(server.port);
  for (let id = 1; id < 120; id += 2) open(client, id, '/a', endHeaders);
  await server.request(59);
  for (let id = 1; id < 120; id += 2) client.send(frameTypes.data, 0, id, Buffer.alloc(16_384));
  await expect.poll(() => server.served.reduce((sum, one) => sum + one.bytes, 0)).toBe(60 * 16_384);
  expect(client.goawayCodes).toEqual([]);
});

// ---- clients that do not read ----------------------------------------------------------------

test('writes little of an unread response to the socket, and delivers all of it later', async () => {
  await server.start();
  const client = new RawHttp2Client(server.port, [[settings.initialWindowSize, windowMax]]);
  client.widen(0, windowMax - 65_535);
  client.socket.pause();
  open(client, 1);
  const body = bytes(16 * 1024 * 1024);
  const one = await server.request(0);
  response(one, body);
  const socket = server.sockets[0] as Socket;
  await expect.poll(() => socket.writableLength).toBeGreaterThan(0);
  expect(socket.writableLength).toBeLessThan(512 * 1024);
  expect(one.over).toBeUndefined();
  client.socket.resume();
  await expect.poll(() => one.over).toBe(errorCodes.none);
  await expect.poll(() => client.body(1).length).toBe(body.length);
  expect(client.body(1).equals(body)).toBe(true);
});

test('a buffered response stays open until the client reads it or disconnects', async () => {
  await server.start();
  const client = new RawHttp2Client(server.port, [[settings.initialWindowSize, windowMax]]);
  client.widen(0, windowMax - 65_535);
  client.socket.pause();
  open(client, 1);
  const one = await server.request(0);
  response(one, bytes(16 * 1024 * 1024));
  await expect.poll(() => (server.sockets[0] as Socket).writableLength).toBeGreaterThan(0);
  expect(one.over).toBeUndefined();
  client.socket.destroy();
  await expect.poll(() => one.over).toBe(errorCodes.cancel);
});

test('a locally reset stream closes immediately', async () => {
  await server.start();
  const client = new RawHttp2Client(server.port, [[settings.initialWindowSize, 0]]);
  open(client, 1);
  const one = await server.request(0);
  let taken = 0;
  one.stream.respond(heading, false);
  one.stream.write(bytes(1000), () => taken++);
  one.stream.close(errorCodes.cancel);
  expect([one.over, taken]).toEqual([errorCodes.cancel, 1]);
  await expect.poll(() => client.resetCode(1)).toBe(errorCodes.cancel);
});
