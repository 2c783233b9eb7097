import { once } from 'node:events';
import { createServer, type RequestListener, type Server } from 'node:http';
import { expect, onTestFinished, test } from 'vitest';
import { freePortBase } from '../../../tools/free-ports.ts';
import type { ProcessState } from '../../supervisor/supervisor.ts';
import { proxyRequest } from './api-proxy.ts';

interface Proxied {
  readonly url: string;
  /** The methods of the requests that reached n2. */
  readonly second: string[];
  pauseFirst(): void;
}

/** Starts a proxy for two nodes. n1 behaves like `first`, or isn't listening. n2 always responds. */
async function proxyTo(first?: RequestListener): Promise<Proxied> {
  const portBase = await freePortBase(2);
  const second: string[] = [];
  let firstState: ProcessState = 'ready';
  const listen = async (port: number, listener: RequestListener): Promise<void> => {
    const server: Server = createServer(listener).listen(port, '127.0.0.1');
    onTestFinished(() => server.close().closeAllConnections());
    await once(server, 'listening');
  };
  if (first !== undefined) await listen(portBase + 200, first);
  await listen(portBase + 201, (request, response) => {
    second.push(request.method ?? '');
    request.pipe(response);
  });
  const cluster = { state: (id: string): ProcessState => (id === 'n1' ? firstState : 'ready') };
  const parts = { cluster, cuts: { servingSides: [['n1', 'n2']] }, portBase, tls: undefined };
  await listen(portBase, (request, response) => void proxyRequest(parts, request, response));
  const pauseFirst = (): void => {
    firstState = 'paused';
  };
  return { url: `http://127.0.0.1:${portBase}`, second, pauseFirst };
}

const crash: RequestListener = (request) => request.socket.destroy();

test('sends a write to another node if the first refuses the connection', async () => {
  const { url } = await proxyTo();
  const response = await fetch(`${url}/v1/key`, { method: 'PUT', body: 'hello' });
  expect([await response.text(), response.headers.get('kindred-node')]).toEqual(['hello', 'n2']);
});

test('never retries a write that a node has received', async () => {
  const { url, second } = await proxyTo(crash);
  const put = await fetch(`${url}/v1/key`, { method: 'PUT', body: 'hello' });
  expect(await put.json()).toMatchObject({ status: 502, outcome: 'unknown', safeToRetry: false });
  const headers = { 'content-type': 'application/json' };
  const rpc = await fetch(`${url}/kindred.v1.KeyValueService/Put`, { method: 'POST', headers, body: '{}' });
  expect(await rpc.json()).toMatchObject({ code: 'aborted' });
  expect(second).toEqual([]);
});

test('retries a read if its node crashes or is paused', async () => {
  const read = { method: 'POST', body: 'request' };
  const crashing = await proxyTo(crash);
  expect(await (await fetch(`${crashing.url}/kindred.v1.KeyValueService/Get`, read)).text()).toBe('request');
  const pausing: Proxied = await proxyTo(() => pausing.pauseFirst());
  expect(await (await fetch(`${pausing.url}/kindred.v1.KeyValueService/Get`, read)).text()).toBe('request');
});

test('streams a response, and ends it with a status if the node goes away', async () => {
  const headers = { 'content-type': 'application/grpc-web+proto' };
  const message = Buffer.of(0, 0, 0, 0, 1, 7);
  const { url, pauseFirst } = await proxyTo((_, response) => response.writeHead(200, headers).write(message));
  const response = await fetch(`${url}/kindred.v1.WatchService/Watch`, {
    method: 'POST',
    headers,
    body: 'x',
  });
  const chunks: Uint8Array[] = [];
  for await (const chunk of response.body ?? []) {
    chunks.push(chunk);
    pauseFirst();
  }
  const body = Buffer.concat(chunks);
  expect(body.subarray(0, message.length)).toEqual(message);
  expect(body.toString()).toContain('grpc-status: 14');
});
