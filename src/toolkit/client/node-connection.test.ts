import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import {
  connect as connectHttp2,
  constants,
  createServer,
  type Http2Server,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2';
import { type AddressInfo, connect, createServer as createTcpServer, type Server } from 'node:net';
import { Readable } from 'node:stream';
import { afterEach, expect, test, vi } from 'vitest';
import { frameMessage } from '../../http2/grpc-framing.ts';
import { receiveResponse } from './call-response.ts';
import { CallError, NodeConnection } from './node-connection.ts';

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  vi.useRealTimers();
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
  vi.unstubAllEnvs();
});

async function listening(server: Server | Http2Server): Promise<string> {
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  cleanups.push(() => server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Connects to a server that handles each call with the given callback. */
async function connectionTo(
  response: (stream: ServerHttp2Stream, session: ServerHttp2Session) => void,
  timeoutMs = 120_000,
): Promise<{ connection: NodeConnection; endpoint: string }> {
  const server = createServer();
  server.on('stream', (stream) => {
    stream.on('error', () => {});
    response(stream, stream.session as ServerHttp2Session);
  });
  const endpoint = await listening(server);
  return { connection: connection(endpoint, timeoutMs), endpoint };
}

function connection(endpoint: string, timeoutMs = 120_000, token?: string): NodeConnection {
  const opened = new NodeConnection(endpoint, {
    timeoutMs,
    token: token === undefined ? token : () => token,
  });
  cleanups.push(() => opened.close());
  return opened;
}

function responseOk(stream: ServerHttp2Stream, message: Uint8Array): void {
  stream.respond({ 'content-type': 'application/grpc+proto' }, { waitForTrailers: true });
  stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' }));
  stream.end(frameMessage(message));
}

async function failureOf(call: Promise<unknown>): Promise<CallError> {
  const error = await call.then(
    () => undefined,
    (reason: unknown) => reason,
  );
  expect(error).toBeInstanceOf(CallError);
  return error as CallError;
}

const hello = Buffer.from('hello');

test('calls share a connection, and reconnect after it closes', async () => {
  const sessions = new Set<ServerHttp2Session>();
  const { connection } = await connectionTo((stream, session) => {
    sessions.add(session);
    responseOk(stream, hello);
  });
  const responses = await Promise.all([connection.call('/s/m', hello), connection.call('/s/m', hello)]);
  expect(responses).toEqual([hello, hello]);
  expect(sessions.size).toBe(1);
  const [session] = [...sessions] as [ServerHttp2Session];
  session.close();
  await once(session, 'close');
  await expect.poll(async () => await connection.call('/s/m', hello)).toEqual(hello);
  expect(sessions.size).toBe(2);
});

test('a request counts as sent if the connection breaks during the call', async () => {
  const { connection } = await connectionTo((_stream, session) => session.socket.destroy());
  expect(await failureOf(connection.call('/s/m', hello))).toMatchObject({ code: 'UNAVAILABLE', sent: true });
});

test('a request counts as not sent if the server closes the connection immediately', async () => {
  const server = createServer();
  server.on('session', (session) => session.close());
  const error = await failureOf(connection(await listening(server)).call('/s/m', hello));
  expect(error).toMatchObject({ message: 'the server is not accepting new calls', sent: false });
});

test.each([
  [404, 'UNIMPLEMENTED'],
  [503, 'UNAVAILABLE'],
  [418, 'UNKNOWN'],
])('HTTP status %i is %s', async (status, code) => {
  const { connection } = await connectionTo((stream) => {
    stream.respond({ ':status': status });
    stream.end('<html>');
  });
  const message = `Received HTTP status code ${status}`;
  expect(await failureOf(connection.call('/s/m', hello))).toMatchObject({ code, message });
});

test('fails on a reset stream, a truncated response and an oversized response', async () => {
  const reset = await connectionTo((stream) => stream.close(11));
  expect((await failureOf(reset.connection.call('/s/m', hello))).code).toBe('RESOURCE_EXHAUSTED');
  const cut = await connectionTo((stream) => {
    stream.respond({}, { waitForTrailers: true });
    stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' }));
    stream.end(frameMessage(hello).subarray(0, 7));
  });
  expect((await failureOf(cut.connection.call('/s/m', hello))).code).toBe('INTERNAL');
  const long = await connectionTo((stream) => {
    stream.respond({});
    stream.write(Uint8Array.of(0, 0x80, 0, 0, 0));
  });
  const { code, message } = await failureOf(long.connection.call('/s/m', hello));
  expect(code).toBe('RESOURCE_EXHAUSTED');
  expect(message).toBe('Received message larger than max (2147483648 vs 2147483647)');
});

test('receives the merged siblings of three full records', { tags: 'gate' }, async () => {
  const bytes = 24 * 1024 * 1024;
  const { connection } = await connectionTo((stream) => responseOk(stream, Buffer.alloc(bytes)));
  expect((await connection.call('/s/m', hello)).length).toBe(bytes);
});

test('times out and cancels the call if the server never responds', async () => {
  const cancelled = Promise.withResolvers<void>();
  const deadline = new AbortController();
  using timeout = vi.spyOn(AbortSignal, 'timeout').mockReturnValue(deadline.signal);
  const { connection } = await connectionTo((stream) => {
    stream.once('close', () => cancelled.resolve());
    deadline.abort();
  });
  const error = await failureOf(connection.call('/s/m', hello));
  expect(error).toMatchObject({
    code: 'DEADLINE_EXCEEDED',
    message: 'no response within 120000 ms',
    sent: true,
  });
  expect(timeout.mock.calls).toEqual([[120_250]]);
  await cancelled.promise;
});

test('aborting a stream cancels the call, although the server has stopped reading requests', async () => {
  const stop = new AbortController();
  const resetCode = Promise.withResolvers<number | undefined>();
  const { connection } = await connectionTo((stream) => {
    stream.pause().once('close', () => resetCode.resolve(stream.rstCode));
    stream.respond({ 'content-type': 'application/grpc+proto' });
    stream.write(frameMessage(hello));
  });
  async function* endless(): AsyncGenerator<Uint8Array> {
    for (;;) yield Buffer.alloc(100_000);
  }
  for await (const _ of connection.stream('/s/m', endless(), { stop: stop.signal })) stop.abort();
  expect(await resetCode.promise).toBe(constants.NGHTTP2_CANCEL);
});

test('a stream on which the server falls silent fails, and the next call connects again', async () => {
  const sessions = new Set<ServerHttp2Session>();
  const { connection } = await connectionTo((stream, session) => {
    sessions.add(session);
    stream.respond({ 'content-type': 'application/grpc+proto' });
    stream.write(frameMessage(hello));
  });
  const stop = new AbortController().signal;
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  const messages = connection.stream('/s/m', Readable.from([hello]), { stop, silentMsMax: 50 });
  expect((await messages.next()).value).toEqual(hello);
  const failure = failureOf(messages.next());
  await vi.advanceTimersByTimeAsync(50);
  vi.useRealTimers();
  expect(await failure).toMatchObject({ code: 'UNAVAILABLE', message: 'the server sent nothing for 50 ms' });
  const another = () => connection.stream('/s/m', Readable.from([hello]), { stop }).next();
  await expect.poll(another).toMatchObject({ value: hello });
  expect(sessions.size).toBe(2);
});

test('a request counts as not sent if the server accepts the connection but stays silent', async () => {
  const endpoint = await listening(createTcpServer((socket) => socket.on('error', () => {}).resume()));
  const error = await failureOf(connection(endpoint, 20).call('/s/m', hello));
  expect(error).toMatchObject({ code: 'UNAVAILABLE', message: 'connect timed out', sent: false });
});

test('calls go through the proxy of the environment', async () => {
  const { endpoint } = await connectionTo((stream) => responseOk(stream, hello));
  const asked: (string | undefined)[] = [];
  const proxy = createHttpServer();
  proxy.on('connect', ({ url }, client) => {
    asked.push(url);
    const [host = '', port] = (url ?? '').split(':');
    const server = connect(Number(port), host, () => client.write('HTTP/1.1 200 OK\r\n\r\n'));
    server.on('error', () => client.destroy()).pipe(client);
    client.on('error', () => server.destroy()).pipe(server);
  });
  vi.stubEnv('grpc_proxy', `http://${await listening(proxy)}`);
  vi.stubEnv('no_grpc_proxy', 'none');
  expect(await connection(endpoint).call('/s/m', hello)).toEqual(hello);
  expect(asked).toEqual([endpoint]);
});

test('never sends a token to another machine in plaintext', async () => {
  const tokens: (string | undefined)[] = [];
  const server = createServer();
  server.on('stream', (stream, { authorization }) => {
    tokens.push(authorization);
    responseOk(stream, hello);
  });
  const endpoint = await listening(server);
  const { port } = server.address() as AddressInfo;
  // This address reaches the same server, but isn't a loopback address.
  const elsewhere = `0.0.0.0:${port}`;
  const rejected = {
    code: 'UNAUTHENTICATED',
    message: expect.stringMatching(/^cannot send the token to 0\.0\.0\.0:\d+ unencrypted: connect with TLS/),
    sent: false,
  };
  expect(await failureOf(connection(elsewhere, 120_000, 'secret').call('/s/m', hello))).toMatchObject(
    rejected,
  );
  for (const near of [endpoint, `LocalHost:${port}`])
    expect(await connection(near, 120_000, 'secret').call('/s/m', hello)).toEqual(hello);
  expect(await connection(elsewhere).call('/s/m', hello)).toEqual(hello);
  vi.stubEnv('grpc_proxy', `http://${elsewhere}`);
  vi.stubEnv('no_grpc_proxy', 'none');
  expect(await failureOf(connection(endpoint, 120_000, 'secret').call('/s/m', hello))).toMatchObject(
    rejected,
  );
  expect(tokens).toEqual(['Bearer secret', 'Bearer secret', undefined]);
});

test('a call fails immediately if its deadline passed before it was sent', async () => {
  const server = createServer();
  const session = connectHttp2(`http://${await listening(server)}`);
  cleanups.push(() => session.destroy());
  const stream = session.request({ ':method': 'POST', ':path': '/silent' });
  expect(
    await receiveResponse(stream, AbortSignal.abort(), () => ({
      code: 'DEADLINE_EXCEEDED',
      message: 'too late',
    })),
  ).toEqual({
    code: 'DEADLINE_EXCEEDED',
    message: 'too late',
  });
});
