import type { ServerResponse } from 'node:http';
import { expect, onTestFinished, test } from 'vitest';
import { RawConnection } from '../../test/support/http/http-client.ts';
import { type HttpApplication, startHttp } from './http.ts';

/** Starts a port that never responds to `/blocked`. */
async function startPort() {
  const served: ServerResponse[] = [];
  const api: HttpApplication = {
    serverOptions: {},
    attach: () => {},
    serve({ url }, response) {
      served.push(response);
      if (url !== '/blocked') response.end();
    },
  };
  const { port, close } = await startHttp(
    { api, metrics: { text: async () => '' }, readiness: () => ({ kind: 'ready' }) },
    { host: '127.0.0.1', port: 0 },
  );
  onTestFinished(close);
  return { port, served };
}

const get = (path: string): string => `GET ${path} HTTP/1.1\r\nHost: a\r\n\r\n`;

test('when waiting requests fill their memory, the connections that hold the most are closed', async () => {
  const { port, served } = await startPort();
  new RawConnection(port, get('/blocked') + get('/').repeat(3));
  await expect.poll(() => served).toHaveLength(4);
  // Half of these requests exceed the limit of a connection, so node:http rejects them itself.
  const flood = get('/blocked') + get('/').repeat(2000);
  await Promise.race(Array.from({ length: 8 }, () => new RawConnection(port, flood).closed));
  expect(served[0]?.req.socket.destroyed).toBe(false);
});

test('a request no longer counts once its turn has come', async () => {
  const { port } = await startPort();
  const connection = new RawConnection(port);
  // A chunked request counts as 128 KiB, so all of them together would exceed the limit.
  const chunked = 'PUT / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n';
  for (const count of [150, 300, 450]) {
    connection.socket.write(chunked.repeat(150));
    await expect.poll(() => connection.received.match(/200 OK/g)).toHaveLength(count);
  }
});
