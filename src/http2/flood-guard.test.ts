/** Tests that the guard distinguishes a control frame flood from a busy client. */

import { expect, test } from 'vitest';
import { MemoryConnection } from '../../test/support/grpc/memory-connection.ts';
import { callHeaders, endHeaders, endStream, frame, frameTypes } from '../../test/support/grpc/raw-http2.ts';
import { uint32 } from '../../test/support/grpc/raw-http2-client.ts';
import { errorCodes } from './frame.ts';

const ping = frame(frameTypes.ping, 0, 0, Buffer.alloc(8));
const open = (id: number, flags = 0) => frame(frameTypes.headers, endHeaders | flags, id, callHeaders('/a'));
const body = (id: number) => frame(frameTypes.data, endStream, id, Buffer.alloc(10));
const cancel = (id: number) => frame(frameTypes.reset, 0, id, uint32(errorCodes.cancel));
const streamIds = (count: number) => Array.from({ length: count }, (_, at) => 2 * at + 1);

test('a client may ping on every round trip at any call rate', () => {
  const client = new MemoryConnection();
  // grpc-go sends WINDOW_UPDATE and PING after the first DATA of each round trip.
  for (const id of streamIds(10_000)) {
    client.say(open(id, endStream));
    client.say(frame(frameTypes.windowUpdate, 0, 0, uint32(100)), ping);
  }
  expect(client.connection.fault).toBeUndefined();
  // Unused credit does not permit a flood.
  client.say(...Array.from({ length: 30_000 }, () => ping));
  expect(client.connection.fault).toBe('too many control or empty frames');
});

test.each([
  ['a request', body],
  ['trailers', (id: number) => frame(frameTypes.headers, endHeaders | endStream, id, Buffer.alloc(0))],
])('ignores %s for a canceled stream, however long ago it was canceled', (_, late) => {
  const client = new MemoryConnection();
  for (const id of streamIds(1_000)) client.say(open(id), cancel(id));
  client.say(late(1), late(1_999), open(2_001), body(2_001));
  expect(client.connection.fault).toBeUndefined();
  expect(client.answered).toEqual([2_001]);
});

test('a client may reset every finished call at any call rate', () => {
  const client = new MemoryConnection();
  client.say(frame(frameTypes.windowUpdate, 0, 0, uint32(2 ** 30)));
  for (const id of streamIds(20_000)) client.say(open(id), body(id), cancel(id));
  expect(client.connection.fault).toBeUndefined();
  expect(client.socket.isPaused()).toBe(false);
});

test.each([
  ['canceled calls', (id: number) => [open(id), cancel(id)]],
  ['resets of one stream', (id: number) => [...(id === 1 ? [open(1)] : []), cancel(1)]],
  ['late requests', (id: number) => [...(id === 1 ? [open(1), cancel(1)] : []), body(1)]],
  ['refused calls', (id: number) => [open(id)]],
])('a flood of %s pauses the connection instead of closing it', async (_, framesOf) => {
  const client = new MemoryConnection();
  client.say(...streamIds(10_000).flatMap(framesOf));
  expect(client.socket.isPaused()).toBe(true);
  await client.env.advance(900);
  expect(client.socket.isPaused()).toBe(true);
  await client.env.advance(101);
  expect(client.socket.isPaused()).toBe(false);
  expect(client.connection.fault).toBeUndefined();
});
