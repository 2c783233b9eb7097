/** Tests closing connections that are idle, too old or unresponsive, and graceful shutdown by either side. */

import { afterEach, expect, test } from 'vitest';
import { withManualClock } from '../../test/support/fakes/manual-clock.ts';
import { bytes, ConnectionServer, open, response } from '../../test/support/grpc/connection-server.ts';
import { frameTypes } from '../../test/support/grpc/raw-http2.ts';
import { RawHttp2Client } from '../../test/support/grpc/raw-http2-client.ts';
import { systemEnv } from '../env/system-env.ts';
import type { Connection } from './connection.ts';
import { errorCodes, windowMax } from './frame.ts';

const server = new ConnectionServer();

afterEach(() => server.stop());

/** Returns the pings that the client received. Acknowledgments have the flag 1, and requests have none. */
function pings(client: RawHttp2Client, flags: number): Buffer[] {
  return client.of(frameTypes.ping).flatMap((ping) => (ping.flags === flags ? [ping.payload] : []));
}

/** Waits until the server has read everything that the client has sent. */
async function roundTrip(client: RawHttp2Client): Promise<void> {
  const before = pings(client, 1).length;
  client.send(frameTypes.ping, 0, 0, Buffer.alloc(8));
  await expect.poll(() => pings(client, 1).length).toBe(before + 1);
}

test('closes an idle connection gracefully, but not while a stream is open', async () => {
  const { env, time } = withManualClock(systemEnv());
  await server.start({ idleMs: 100 }, env);
  const client = new RawHttp2Client(server.port);
  open(client, 1);
  const one = await server.request(0);
  const quiet = new RawHttp2Client(server.port);
  await roundTrip(quiet);
  time.advance(100);
  const respondsToPings = setInterval(() => {
    for (const { payload, flags } of quiet.of(frameTypes.ping).splice(0)) {
      if (flags === 0) quiet.send(frameTypes.ping, 1, 0, payload);
    }
  }, 10);
  await expect.poll(() => quiet.closed).toBe(true);
  clearInterval(respondsToPings);
  expect(quiet.goawayCodes.slice(0, 2)).toEqual([errorCodes.none, errorCodes.none]);
  expect(client.goawayCodes).toEqual([]);
  response(one, bytes(5));
  await roundTrip(client);
  time.advance(100);
  await expect.poll(() => client.goawayCodes.length).toBe(1);
});

test('a graceful shutdown serves streams in transit, but no later ones', async () => {
  await server.start();
  const client = new RawHttp2Client(server.port);
  open(client, 1);
  const first = await server.request(0);
  (server.connections[0] as Connection).shutdown('max_age');
  await expect.poll(() => client.of(frameTypes.ping).length).toBe(1);
  expect(client.of(frameTypes.goaway)[0]?.payload.readUInt32BE(0)).toBe(windowMax);
  open(client, 3);
  const second = await server.request(1);
  client.send(frameTypes.ping, 1, 0, (client.of(frameTypes.ping)[0] as { payload: Buffer }).payload);
  await expect.poll(() => client.goawayCodes.length).toBe(2);
  expect(client.of(frameTypes.goaway)[1]?.payload.readUInt32BE(0)).toBe(3);
  open(client, 5);
  response(first, bytes(5));
  response(second, bytes(7));
  await expect.poll(() => client.closed).toBe(true);
  expect([client.body(1).length, client.body(3).length, server.served.length]).toEqual([5, 7, 2]);
});

/** Returns the last stream ID of each GOAWAY that the client received. */
function lastStreamsTold(client: RawHttp2Client): number[] {
  return client.of(frameTypes.goaway).map(({ payload }) => payload.readUInt32BE(0));
}

test('after a client GOAWAY, open streams finish and the last stream ID never increases', async () => {
  await server.start();
  const client = new RawHttp2Client(server.port);
  open(client, 1);
  const one = await server.request(0);
  client.send(frameTypes.goaway, 0, 0, Buffer.alloc(8));
  // A stream opened before the client sees the GOAWAY is served too.
  open(client, 3);
  const two = await server.request(1);
  await expect.poll(() => client.of(frameTypes.ping).length).toBe(1);
  client.send(frameTypes.ping, 1, 0, (client.of(frameTypes.ping)[0] as { payload: Buffer }).payload);
  await expect.poll(() => lastStreamsTold(client).at(-1)).toBe(3);
  (server.connections[0] as Connection).shutdown('max_age');
  open(client, 5);
  client.send(frameTypes.goaway, 0, 0, Buffer.alloc(8));
  response(one, bytes(5));
  await expect.poll(() => client.body(1).length).toBe(5);
  // A protocol error triggers another GOAWAY.
  client.send(frameTypes.ping, 0, 7, Buffer.alloc(8));
  await expect.poll(() => client.goawayCodes.at(-1)).toBe(errorCodes.protocol);
  const reported = lastStreamsTold(client);
  expect(reported).toEqual([...reported].sort((a, b) => b - a));
  expect([two.over, server.served.length]).toEqual([errorCodes.protocol, 2]);
});

test('forcibly closes an old connection whose streams do not finish', async () => {
  const { env, time } = withManualClock(systemEnv());
  await server.start({ ageMs: 100, ageGraceMs: 200 }, env);
  const client = new RawHttp2Client(server.port);
  open(client, 1);
  const one = await server.request(0);
  // The maximum age has up to 10% of jitter.
  time.advance(110);
  await expect.poll(() => client.goawayCodes.length).toBeGreaterThan(0);
  time.advance(200);
  await expect.poll(() => client.closed).toBe(true);
  expect(one.over).toBe(errorCodes.cancel);
});

test('disconnects a client that ignores pings, and keeps one that responds', async () => {
  const { env, time } = withManualClock(systemEnv());
  await server.start({ keepaliveMs: 50, keepaliveTimeoutMs: 300 }, env);
  const client = new RawHttp2Client(server.port);
  const dead = new RawHttp2Client(server.port);
  await Promise.all([roundTrip(client), roundTrip(dead)]);
  time.advance(50);
  for (let count = 1; count <= 3; count++) {
    await expect.poll(() => pings(client, 0).length).toBe(count);
    client.send(frameTypes.ping, 1, 0, pings(client, 0).at(-1) as Buffer);
    await roundTrip(client);
    time.advance(300);
  }
  await expect.poll(() => dead.closed).toBe(true);
  await roundTrip(client);
  expect(client.closed).toBe(false);
});

test('rejects input that is not HTTP/2', async () => {
  await server.start();
  const client = new RawHttp2Client(server.port);
  client.socket.write('GET / HTTP/1.1\r\n\r\n');
  await expect.poll(() => client.closed).toBe(true);
});
