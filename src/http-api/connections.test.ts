import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { RawConnection } from '../../test/support/http/http-client.ts';
import { type Connection, Connections } from './connections.ts';

test('a client that stops reading is disconnected, but a silent stream stays open', async () => {
  const connections = new Connections({ connectionsMax: 2, stalledMsMax: 600_000 });
  const responses = new Map<string | undefined, ServerResponse>();
  const server = createServer(({ socket, url }, response) => {
    (connections.claim(socket) as Connection).requests++;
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
  const silent = open('/silent');
  await expect.poll(() => silent.received).toContain('200 OK');
  open('/large').socket.pause();
  await expect.poll(() => responses.get('/large')?.destroyed).toBe(true);
  expect(responses.get('/silent')?.destroyed).toBe(false);
});
