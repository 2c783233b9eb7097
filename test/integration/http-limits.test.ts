// @module-tag gate

/** The HTTP API's protection against foreign pages, and its limits on requests, connections and memory. */

import { once } from 'node:events';
import type { Socket } from 'node:net';
import { gzipSync } from 'node:zlib';
import { encodeEnvelope } from '@connectrpc/connect/protocol';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { Admission } from '../../src/grpc-server/admission.ts';
import { MessageSender } from '../../src/grpc-server/handlers/message-sender.ts';
import { type LocalNode, type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import {
  call,
  headOf,
  keyOf,
  RawConnection,
  type Reply,
  requestOf,
  send,
} from '../support/http/http-client.ts';

const mib = 1024 * 1024;
const timeouts = { request_ms: 60_000, request_ms_max: 60_000 };
const limits = { bytes_in_flight_max: 8 * mib };
const friend = 'https://app.example.com';
let cluster: LocalNodes;
let shared: LocalNode;
let port: number;

beforeAll(async () => {
  const http = {
    api: true,
    allowed_hosts: ['db.example.com', '*.db.test'],
    allowed_origins: [friend],
    body_ms_max: 600_000,
  };
  cluster = await startLocalNodes(1, { http, timeouts, limits });
  shared = cluster.nodes[0] as LocalNode;
  port = shared.node.addresses.http;
});
afterAll(() => cluster.stop());

async function portOf(http: object, limits: object = {}): Promise<number> {
  const own = await startLocalNodes(1, { http, timeouts, limits });
  onTestFinished(() => own.stop());
  return own.nodes[0]?.node.addresses.http as number;
}

const get = (headers: Record<string, string> = {}, at: number = port): Promise<Reply> =>
  call(at, 'KeyValueService/Get', { key: keyOf('k') }, { headers });

describe('foreign pages', () => {
  test.for(['localhost:1', '10.1.2.3', '[::1]:7600', 'DB.example.com:443', 'db.example.com.', 'a.b.db.test'])(
    'accepts the host %s',
    async (host) => {
      expect(await get({ host })).toMatchObject({ status: 200 });
    },
  );

  test.for(['other.test', 'xdb.test', 'db.test', 'db.example.com.other.test', '127.0.0.1.other.test'])(
    'rejects the host %s, except for monitoring',
    async (host) => {
      expect(await get({ host })).toMatchObject({
        status: 403,
        json: { message: expect.stringContaining('http.allowed_hosts') },
      });
      for (const path of ['/console/', '/v1/buckets/default/keys/k']) {
        expect(await send(port, path, { headers: { host } })).toMatchObject({
          status: 403,
          json: { field: 'Host' },
        });
        expect(await send(port, '/console/', { headers: { host, accept: 'text/html,*/*' } })).toMatchObject({
          status: 403,
          text: expect.stringMatching(/^[^{].*http\.allowed_hosts/),
        });
      }
      for (const path of ['/metrics', '/healthz', '/readyz?verbose']) {
        expect(await send(port, path, { headers: { host } })).toMatchObject({ status: 200 });
      }
    },
  );

  test.for<Record<string, string>>([
    { origin: 'https://other.test' },
    { origin: 'null' },
    { origin: 'null', 'sec-fetch-site': 'same-origin' },
    { origin: 'http://localhost:3000', host: 'localhost:7600' },
    { origin: 'http://db.example.com', host: 'db.example.com', 'sec-fetch-site': 'cross-site' },
    { 'sec-fetch-site': 'cross-site' },
    { 'sec-fetch-site': 'same-site' },
  ])('rejects a write with %o', async (headers) => {
    const reply = await call(port, 'KeyValueService/Put', { key: keyOf('forged'), value: {} }, { headers });
    expect(reply).toMatchObject({ status: 403, text: expect.stringContaining('http.allowed_origins') });
    expect(reply.headers).not.toHaveProperty('access-control-allow-origin');
    expect((await call(port, 'KeyValueService/Get', { key: keyOf('forged') })).json.state).toBe(
      'STATE_ABSENT',
    );
  });

  test.for<Record<string, string>>([
    { origin: 'https://db.example.com', host: 'db.example.com' },
    { origin: 'https://db.example.com', 'sec-fetch-site': 'same-origin' },
    { 'sec-fetch-site': 'none' },
  ])('accepts its own pages, also behind a proxy: %o', async (headers) => {
    expect(await get(headers)).toMatchObject({ status: 200 });
  });

  test('a value cannot be embedded by a page whose browser sends no Sec-Fetch-Site', async () => {
    const path = '/v1/buckets/default/keys/script';
    await send(port, path, { method: 'PUT', headers: { 'content-type': 'text/javascript' }, body: 'a = 1' });
    expect(await send(port, path)).toMatchObject({
      text: 'a = 1',
      headers: { 'cross-origin-resource-policy': 'same-origin' },
    });
  });

  test('only a listed origin gets CORS headers', async () => {
    const asked = {
      'access-control-request-method': 'PUT',
      'access-control-request-headers': 'authorization,traceparent',
    };
    const preflight = (origin: string): Promise<Reply> =>
      send(port, '/v1/buckets/b/keys/k', { method: 'OPTIONS', headers: { ...asked, origin } });
    expect(await preflight('https://other.test')).toMatchObject({ status: 403 });
    expect(await preflight(friend)).toMatchObject({
      status: 204,
      headers: {
        'access-control-allow-origin': friend,
        'access-control-allow-headers': 'authorization,traceparent',
      },
    });
    expect(await get({ origin: friend, 'sec-fetch-site': 'cross-site' })).toMatchObject({
      status: 200,
      headers: {
        vary: 'Origin',
        'access-control-allow-origin': friend,
        'access-control-expose-headers': expect.stringMatching(/ETag.*Grpc-Status.*Kindred-Context/),
      },
    });
  });
});

describe('requests', () => {
  test('an oversized body is rejected before it ends', async () => {
    const declared = new RawConnection(port, headOf('KeyValueService/Put', 'Content-Length: 9000000000'));
    const chunked = new RawConnection(
      port,
      `${headOf('KeyValueService/Put', 'Transfer-Encoding: chunked')}fffffff\r\n`,
    );
    chunked.socket.write(Buffer.alloc(9 * mib, ' '));
    for (const connection of [declared, chunked]) {
      await expect
        .poll(() => connection.received)
        .toMatch(/exceeds the limit of 7,864,320 bytes.*WRITE_OUTCOME_NOT_APPLIED/);
    }
  });

  test('JSON is subject to the message limit after conversion', async () => {
    const value = { data: Buffer.alloc(5 * mib).toString('base64') };
    expect((await call(port, 'KeyValueService/Put', { value })).text).toContain('limits.message_bytes_max');
  });

  test('megabytes of base64 in a PATCH are reported as too large', async () => {
    const body = JSON.stringify({ assign: { base64: 'A'.repeat(5_000_000) } });
    expect(await send(port, '/v1/buckets/default/keys/register', { method: 'PATCH', body })).toMatchObject({
      status: 413,
      json: { outcome: 'not_applied' },
    });
  });

  test('a body that arrives in many chunks is reassembled', async () => {
    const data = btoa(Array.from({ length: 3000 }, (_, index) => index).join());
    const parts = JSON.stringify({ key: keyOf('chunked'), value: { data } }).match(/.{1,7}/g) ?? [];
    const body = parts.map((part) => `${part.length}\r\n${part}\r\n`).join('');
    const put = new RawConnection(
      port,
      `${headOf('KeyValueService/Put', 'Transfer-Encoding: chunked')}${body}0\r\n\r\n`,
    );
    await expect.poll(() => put.received).toContain('200 OK');
    expect((await call(port, 'KeyValueService/Get', { key: keyOf('chunked') })).text).toContain(data);
  });

  test.for([
    ['in an unknown encoding', { 'content-encoding': 'br' }, '{}', '"code":"unimplemented"'],
    [
      'a compressed envelope without an encoding',
      { 'content-type': 'application/grpc-web' },
      Buffer.of(1, 0, 0, 0, 0),
      'grpc-encoding',
    ],
    ['deeply nested', {}, '['.repeat(mib), 'more than 100 levels deep'],
    ['very wide', {}, `{"changes":[${'{},'.repeat(200_000)}{}]}`, 'more than 200,000 values'],
    ['not UTF-8', {}, Buffer.of(0xff), 'not valid UTF-8'],
    ['full of quoted brackets', {}, `{"x\\"${'['.repeat(200)}":1}`, 'is unknown'],
  ] as const)('a body that is %s gets a clear error', async ([, headers, body, text]) => {
    expect((await call(port, 'KeyValueService/Update', {}, { headers, body })).text).toContain(text);
  });

  test('oversized headers and malformed requests get a clear error', async () => {
    expect((await get({ padding: 'x'.repeat(40_000) })).text).toContain('limits.header_bytes_max');
    const huge = new RawConnection(port, `GET /v1/ HTTP/1.1\r\nPadding: ${'x'.repeat(50_000)}\r\n\r\n`);
    const garbage = new RawConnection(port, 'hello\r\n\r\n');
    await Promise.all([huge.closed, garbage.closed]);
    expect(huge.received).toMatch(/^HTTP\/1.1 431.*limits.header_bytes_max/s);
    expect(garbage.received).toMatch(/^HTTP\/1.1 400.*not valid HTTP/s);
  });

  test('a slow body times out', async () => {
    const slow = new RawConnection(
      await portOf({ api: true, body_ms_max: 100 }),
      `${headOf('KeyValueService/Put', 'Content-Length: 9')}{`,
    );
    await slow.closed;
    expect(slow.received).toMatch(/http.body_ms_max.*WRITE_OUTCOME_NOT_APPLIED/);
  });

  test('slow headers time out, but a stream outlives the timeout', { tags: 'slow' }, async () => {
    const message = JSON.stringify({ key: keyOf('lasting') });
    const head = headOf(
      'WatchService/Watch',
      `Content-Length: ${message.length + 5}`,
      'application/connect+json',
    );
    const watch = new RawConnection(port, `${head}\0\0\0\0${String.fromCharCode(message.length)}${message}`);
    await expect.poll(() => watch.received).toContain('synced');
    const slow = new RawConnection(port, 'GET /v1/ HTTP/1.1\r\n');
    await slow.closed;
    expect(slow.received).toMatch(/^HTTP\/1.1 408/);
    await call(port, 'KeyValueService/Put', { key: keyOf('lasting'), value: { data: btoa('later') } });
    await expect.poll(() => watch.received).toContain(btoa('later'));
  });
});

describe('HTTP semantics', () => {
  const path = '/v1/buckets/default/keys/semantics';
  const gzip = { 'content-encoding': 'gzip' };
  const put = (rest: string): RawConnection =>
    new RawConnection(port, `PUT ${path} HTTP/1.1\r\nHost: localhost\r\n${rest}`);

  test('a gzip body is decompressed, and a truncated one is rejected', async () => {
    const text = 'hello'.repeat(50_000);
    const options = { method: 'PUT', headers: gzip, body: gzipSync(text) };
    await send(port, path, options);
    expect((await send(port, path)).text).toBe(text);
    for (const end of [-1, 0])
      expect(await send(port, path, { ...options, body: options.body.subarray(0, end) })).toMatchObject({
        status: 400,
      });
  });

  test('the size limit applies after decompression', async () => {
    const options = { headers: gzip, body: Buffer.concat(Array(1024).fill(gzipSync(Buffer.alloc(mib)))) };
    const rejected = { status: 413, text: expect.stringMatching(/exceeds the limit.*not_applied/i) };
    expect(await send(port, path, { method: 'PUT', ...options })).toMatchObject(rejected);
    expect(await call(port, 'KeyValueService/Put', {}, options)).toMatchObject(rejected);
  });

  test.for<Record<string, string>>([
    { 'content-type': 'application/connect+json', 'connect-content-encoding': 'gzip' },
    { 'content-type': 'application/grpc-web+json', 'grpc-encoding': 'gzip' },
  ])('an envelope is decompressed up to the limit with %o', async (headers) => {
    const batchGet = async (length: number): Promise<string> => {
      const body = encodeEnvelope(1, gzipSync(JSON.stringify({ keys: [keyOf('k')] }).padEnd(length)));
      return (await call(port, 'KeyValueService/BatchGet', {}, { headers, body })).text;
    };
    expect(await batchGet(0)).toContain('STATE_ABSENT');
    expect(await batchGet(8 * mib)).toContain('exceeds');
  });

  test.for([
    [0, 'STATE_ABSENT'],
    [1, 'grpc-status: 12'],
  ] as const)('an envelope with flag %i and an unknown encoding gets %s', async ([flag, text]) => {
    const headers = { 'content-type': 'application/grpc-web+json', 'grpc-encoding': 'br' };
    const body = encodeEnvelope(flag, Buffer.from(JSON.stringify({ keys: [keyOf('k')] })));
    expect((await call(port, 'KeyValueService/BatchGet', {}, { headers, body })).text).toContain(text);
  });

  test('a path without a bucket gets directions', async () => {
    expect(await send(port, '/v1/keys/a')).toMatchObject({
      status: 404,
      text: expect.stringContaining('Keys are under'),
    });
  });

  test('a client that expects 100 Continue is asked for its body', async () => {
    const connection = put('Expect: 100-continue\r\nContent-Length: 1\r\n\r\n');
    await expect.poll(() => connection.received).toBe('HTTP/1.1 100 Continue\r\n\r\n');
    connection.socket.write('x');
    await expect.poll(() => connection.received).toContain('204 No Content');
  });

  test.for([
    ['Expect: 100-continue\r\nContent-Length: 9000000\r\n\r\n', 413],
    ['Expect: other\r\n\r\n', 417],
    ['Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n', 501],
    ['Transfer-Encoding: gzip\r\n\r\n', 400],
    ['Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\nno size\r\n', 400],
    ['Content-Length: many\r\n\r\n', 400],
    ['Host: localhost\r\n\r\n', 400],
    ['Accept: text/html, */*\r\nIf-Match: *\r\n\r\n', 400],
  ] as const)('a put with %j gets %i and an outcome', async ([rest, status]) => {
    const connection = put(`Connection: close\r\n${rest}`);
    await Promise.race([once(connection.socket, 'data'), connection.closed]);
    expect(connection.received).toMatch(new RegExp(`^HTTP/1.1 ${status} .*"outcome":"not_applied"`, 's'));
  });

  test('an absolute URL replaces the Host header, and its path is not normalized', async () => {
    const options = { method: 'PUT', headers: { host: 'other.test' }, body: 'x' };
    await send(port, `HTTP://localhost${path}/../a?level=one`, options);
    expect(await send(port, `${path}%2F..%2Fa`)).toMatchObject({ text: 'x' });
    expect(await send(port, `http://other.test${path}`)).toMatchObject({ status: 403 });
    expect(await send(port, 'http://localhost/healthz')).toMatchObject({ status: 200 });
  });
});

describe('memory and connections', () => {
  const bytesInFlight = (): number | undefined => shared.node.snapshot.gauges['request_bytes_in_flight'];
  const large = { key: keyOf('large'), value: { data: Buffer.alloc(mib).toString('base64') } };

  test('an open stream does not keep the upload budget that its request used', async () => {
    const message = JSON.stringify({ key: keyOf('padded') }).padEnd(3 * mib);
    const head = headOf('WatchService/Watch', `Content-Length: ${3 * mib + 5}`, 'application/connect+json');
    const watch = new RawConnection(port, `${head}\0\0\x30\0\0${message}`);
    await expect.poll(() => watch.received).toContain('synced');
    const value = { data: Buffer.alloc(mib).toString('base64') };
    const body = JSON.stringify({ key: keyOf('beside'), value }).padEnd(3 * mib);
    expect(await call(port, 'KeyValueService/Put', {}, { body })).toMatchObject({ status: 200 });
  });

  test('unfinished uploads share a budget, which they return', async () => {
    const head = headOf('KeyValueService/Put', `Content-Length: ${4 * mib}`);
    const uploads = Array.from({ length: 3 }, () => new RawConnection(port, head + ' '.repeat(3 * mib)));
    const rejected = (): number =>
      uploads.filter(({ received }) => received.includes('overloaded with uploads')).length;
    await expect.poll(rejected).toBe(2);
    expect(await get()).toMatchObject({ status: 200 });
    for (const { socket } of uploads) socket.destroy();
    await expect.poll(async () => (await call(port, 'KeyValueService/Put', large)).status).toBe(200);
  });

  test('a client that never reads slows its stream, and holds its bytes until it disconnects', async () => {
    await call(port, 'KeyValueService/Put', { ...large, key: keyOf('unread') });
    const message = Buffer.from(JSON.stringify({ keys: Array(200).fill(keyOf('unread')) }));
    const head = headOf(
      'KeyValueService/BatchGet',
      `Content-Length: ${message.length + 5}`,
      'application/connect+json',
    );
    const prefix = Buffer.of(0, 0, 0, message.length >> 8, message.length & 255);
    // The pipelined request must not start, or its response would never be released.
    const next = Buffer.from(requestOf('KeyValueService/Get', { key: keyOf('unread') }));
    const { socket } = new RawConnection(port, Buffer.concat([Buffer.from(head), prefix, message, next]));
    socket.pause();
    await expect.poll(bytesInFlight).toBeGreaterThan(mib);
    expect(bytesInFlight()).toBeLessThan(64 * mib);
    socket.destroy();
    await expect.poll(bytesInFlight).toBe(0);
  });

  test('a listing returns a short page if the node fills up halfway', async () => {
    const put = { method: 'PUT', body: Buffer.alloc(100_000, 'x') };
    for (const key of 'abc') await send(port, `/v1/buckets/default/keys/halfway-${key}`, put);
    const sent = vi.spyOn(MessageSender.prototype, 'send');
    vi.spyOn(Admission.prototype, 'isFlooded').mockImplementation(() => sent.mock.calls.length > 0);
    onTestFinished(() => void vi.restoreAllMocks());
    const list = () => send(port, '/v1/buckets/default/keys?prefix=halfway&values=true');
    expect(await list()).toMatchObject({ status: 200, json: { resume: expect.any(String) } });
    expect(await list()).toMatchObject({ json: { reason: 'NODE_OVERLOADED' } });
  });

  test('an unread page of keys counts toward the memory limit', async () => {
    // JSON needs six bytes for each zero byte, so the page is larger than the socket's buffers.
    const put = { method: 'PUT', body: Buffer.alloc(mib) };
    for (let count = 0; count < 3; count++) {
      const path = '/v1/buckets/default/keys/zeros?blind=add-sibling';
      expect(await send(port, path, put)).toMatchObject({ status: 204 });
    }
    let socket: Socket | undefined;
    const heldByPage = async (): Promise<number | undefined> => {
      socket?.destroy();
      const request =
        'GET /v1/buckets/default/keys?prefix=zeros&values=true HTTP/1.1\r\nHost: localhost\r\n\r\n';
      ({ socket } = new RawConnection(port, request));
      await once(socket, 'data');
      socket.pause();
      return bytesInFlight();
    };
    // Repeat the request, because a slow scan returns an empty page.
    await expect.poll(heldByPage).toBeGreaterThan(3 * mib);
    socket?.destroy();
    await expect.poll(bytesInFlight).toBe(0);
  });

  test.for(['keys/escaped', 'keys?prefix=escaped&values=true', 'watch?key=escaped&include-current=true'])(
    'the escaped JSON of %s is never in memory as a whole',
    async (path) => {
      const key = '/v1/buckets/default/keys/escaped';
      await send(port, key, { method: 'DELETE' });
      for (const fill of [0, 1])
        await send(port, `${key}?blind=add-sibling`, { method: 'PUT', body: Buffer.alloc(mib / 4, fill) });
      const stringify = vi.spyOn(JSON, 'stringify');
      onTestFinished(() => stringify.mockRestore());
      const request = `GET /v1/buckets/default/${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`;
      let reader = new RawConnection(port, request);
      await expect
        .poll(() => {
          // A slow scan returns an empty page.
          if (reader.received.includes('"keys":[]')) reader = new RawConnection(port, request);
          return reader.received.length;
        })
        .toBeGreaterThan(3 * mib);
      const lengths = stringify.mock.results.map(({ value }) => String(value).length);
      expect(Math.max(...lengths)).toBeLessThan(64 * 1024);
    },
  );

  test('pipelined requests run in order, up to a limit', async () => {
    const key = keyOf('pipelined');
    const requests =
      requestOf('KeyValueService/Put', { key, value: {} }) +
      requestOf('KeyValueService/Get', { key }).repeat(20);
    const connection = new RawConnection(port, requests);
    await connection.closed;
    expect(connection.received.match(/STATE_FOUND/g)).toHaveLength(15);
    expect(connection.received).toContain('may pipeline at most 16 requests');
  });

  test('a connection and its stream end at the maximum age', { tags: 'slow' }, async () => {
    const own = await portOf({ api: true }, { connection_age_ms: 1000 });
    const watch = new RawConnection(own, 'GET /v1/buckets/default/watch HTTP/1.1\r\nHost: localhost\r\n\r\n');
    const busy = new RawConnection(own);
    const responses = (): string => {
      busy.socket.write(requestOf('KeyValueService/Get', { key: keyOf('k') }));
      return busy.received;
    };
    await expect.poll(responses, { interval: 500 }).toMatch(/200 OK((?!HTTP\/).)*Connection: close/s);
    await watch.closed;
    expect(watch.received).toMatch(/event: problem\ndata: .*"code":"UNAVAILABLE"/);
  });

  test('API connections are limited, and never crowd out monitoring', async () => {
    const own = await portOf({ api: true, connections_max: 2 });
    const request = requestOf('KeyValueService/Get', { key: keyOf('k') });
    const held = [new RawConnection(own, request), new RawConnection(own, request)];
    for (const connection of held) await expect.poll(() => connection.received).toContain('200 OK');
    expect(await get({}, own)).toMatchObject({
      status: 429,
      text: expect.stringContaining('http.connections_max'),
    });
    for (let count = 0; count < 200; count++) {
      const { socket } = new RawConnection(own);
      await new Promise((resolve) => socket.once('connect', resolve));
    }
    for (const path of ['/healthz', '/metrics']) expect(await send(own, path)).toMatchObject({ status: 200 });
    held[0]?.socket.destroy();
    await expect.poll(async () => (await get({}, own)).status).toBe(200);
  });
});
