import { createServer, type Http2Server, type ServerHttp2Stream } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { afterEach, expect, test } from 'vitest';
import type { HeaderFields } from './hpack-static.ts';
import { Http2Connection } from './http2-connection.ts';

const servers: Http2Server[] = [];
afterEach(() => {
  for (const server of servers.splice(0)) server.close();
});

/** Starts a server that passes its streams to `handle`, and connects to it. */
async function connected(
  handle: (stream: ServerHttp2Stream, path: string) => void,
  settings: { readonly initialWindowSize?: number } = {},
): Promise<Http2Connection> {
  const server = createServer({ settings });
  servers.push(server);
  server.on('stream', (stream, headers) => handle(stream, String(headers[':path'])));
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  return Http2Connection.open(`127.0.0.1:${(server.address() as AddressInfo).port}`);
}

function fields(path: string): HeaderFields {
  return [
    [':method', 'POST'],
    [':scheme', 'http'],
    [':path', path],
    [':authority', 'somewhere'],
    ['content-type', 'application/grpc'],
    ['te', 'trailers'],
  ];
}

interface Response {
  readonly body: Buffer;
  readonly failure: string | undefined;
}

function call(connection: Http2Connection, path: HeaderFields, message: Buffer): Promise<Response> {
  const chunks: Buffer[] = [];
  return new Promise((resolve) => {
    connection.start(path, message, true, {
      data: (chunk) => chunks.push(Buffer.from(chunk)),
      end: (failure) => resolve({ body: Buffer.concat(chunks), failure }),
    });
  });
}

/** Echoes the request, and returns the status code given in the path. */
function echo(stream: ServerHttp2Stream, path: string): void {
  const chunks: Buffer[] = [];
  stream.on('data', (chunk: Buffer) => chunks.push(chunk));
  stream.on('end', () => {
    stream.respond({ ':status': 200 }, { waitForTrailers: true });
    stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': path.slice(1) }));
    stream.end(Buffer.concat(chunks));
  });
}

test.each(Array.from({ length: 17 }, (_, code) => code))('reads grpc-status %d', async (code) => {
  const connection = await connected(echo);
  const { failure } = await call(connection, fields(`/${code}`), Buffer.from('x'));
  expect(failure).toBe(code === 0 ? undefined : String(code));
  connection.close();
});

test('a server decodes headers whose indexes shift as new fields are added', async () => {
  const paths: string[] = [];
  const connection = await connected((stream, path) => {
    paths.push(path);
    echo(stream, '/0');
  });
  const [a, b] = [fields('/a'), fields('/b')];
  for (const each of [a, a, b, a, b, a]) {
    expect((await call(connection, each, Buffer.from('x'))).failure).toBeUndefined();
  }
  expect(paths).toEqual(['/a', '/a', '/b', '/a', '/b', '/a']);
  connection.close();
});

test("respects the server's flow-control windows and eventually sends everything", async () => {
  const connection = await connected(echo, { initialWindowSize: 1_000 });
  const messages = [1, 2, 3].map((fill) => Buffer.alloc(200_000, fill));
  const responses = await Promise.all(messages.map((message) => call(connection, fields('/0'), message)));
  expect(responses.map(({ failure }) => failure)).toEqual([undefined, undefined, undefined]);
  for (const [index, { body }] of responses.entries())
    expect(body.equals(messages[index] as Buffer)).toBe(true);
  connection.close();
});

test('reports a trailers-only status, a reset and a lost connection as failures', async () => {
  const connection = await connected((stream, path) => {
    if (path === '/only') stream.respond({ ':status': 200, 'grpc-status': '8' }, { endStream: true });
    else if (path === '/reset') stream.on('error', () => {}).close(7);
    else stream.session?.destroy();
  });
  const none = Buffer.from('x');
  expect((await call(connection, fields('/only'), none)).failure).toBe('8');
  expect((await call(connection, fields('/reset'), none)).failure).toBe('RST_STREAM 7');
  expect((await call(connection, fields('/lost'), none)).failure).toBeDefined();
  expect(connection.free).toBe(0);
});
