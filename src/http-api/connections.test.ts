import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { RawConnection } from '../../test/support/http/http-client.ts';
import { type Connection, Connections } from './connections.ts';

const ageMs = 60_000;

/** Starts a server whose responses never end. */
async function startServer() {
  const env = new FakeEnv();
  const ended: Connection[] = [];
  const connections = new Connections(
    { env, endStreamsOf: (connection) => ended.push(connection) },
    { connectionsMax: () => 2, ageMs, stalledMsMax: 600_000 },
  );
  const responses = new Map<string | undefined, ServerResponse>();
  const server = createServer(({ socket, url }, response) => {
    connections.of(socket).requests++;
    responses.set(url, response);
    response.write(Buffer.alloc(url === '/large' ? 64 * 1024 * 1024 : 1));
    socket.setTimeout(20);
  });
  connections.attach(server);
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => void server.close());
  const open = (path: string): RawConnection =>
    new RawConnection(
      (server.address() as AddressInfo).port,
      `GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`,
    );
  return { env, ended, responses, open };
}

test('a client that stops reading is disconnected, but a silent stream stays open', async () => {
  const { responses, open } = await startServer();
  const silent = open('/silent');
  await expect.poll(() => silent.received).toContain('200 OK');
  open('/large').socket.pause();
  await expect.poll(() => responses.get('/large')?.destroyed).toBe(true);
  expect(responses.get('/silent')?.destroyed).toBe(false);
});

test('an old connection is asked to end its streams, and is closed if they continue', async () => {
  const { env, ended, open } = await startServer();
  const stream = open('/silent');
  await expect.poll(() => stream.received).toContain('200 OK');
  env.advance(ageMs + 14_999);
  expect(ended).toHaveLength(0);
  env.advance(15_000);
  expect(ended.map(({ socket }) => socket.destroyed)).toEqual([false]);
  env.advance(1);
  await stream.closed;
});
