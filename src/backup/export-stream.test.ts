/** Tests calls to machines that vanish without closing connections, and to machines that must not receive a token. */

import { type AddressInfo, connect, createServer as createSocketServer, type Socket } from 'node:net';
import { createServer, ServerError, Status } from 'nice-grpc';
import { afterEach, expect, test, vi } from 'vitest';
import { partial } from '../../test/support/fakes/partial.ts';
import { ExportProof, ExportRequest, ExportServiceDefinition } from '../gen/kindred/v1/export.ts';
import { ClusterClient } from '../toolkit/client/client.ts';
import { CallFailure } from '../toolkit/client/failure.ts';
import { ExportNode, exportRange, hasWholeTransactions } from './export-stream.ts';
import { isTransientFailure } from './retry-budget.ts';

const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
  vi.unstubAllEnvs();
});

/** Proxies to `port` until `vanish` is called. Without a port, it never responds. */
async function machine(port?: number): Promise<{ readonly address: string; vanish(): void }> {
  const sockets: Socket[] = [];
  const server = createSocketServer((near) => {
    sockets.push(near);
    near.on('error', () => {});
    if (port === undefined) return;
    const far = connect(port, '127.0.0.1');
    sockets.push(far);
    far.on('error', () => {});
    near.pipe(far).pipe(near);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  ends.push(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  const vanish = (): void => {
    for (const socket of sockets) socket.unpipe().pause();
  };
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, vanish };
}

function exported(
  address: string,
  { connectMs = 10_000, token }: { readonly connectMs?: number; readonly token?: string } = {},
): ReturnType<ExportNode['export']> {
  const node = new ExportNode(new ClusterClient([address], { timeoutMs: 5_000, token }), address, {
    timeoutMs: connectMs,
    keepaliveMs: 500,
  });
  ends.push(() => node.close());
  return node.export(ExportRequest.create(), new AbortController().signal);
}

test('reports why a bucket is unavailable, even if the last endpoints are outdated or down', async () => {
  const reasons: Record<string, string> = {
    n1: 'NOT_ENOUGH_REPLICAS',
    n2: 'BUCKET_UNKNOWN',
    n3: 'CONNECTION',
  };
  const client: ClusterClient = partial({
    *candidates() {
      yield* Object.keys(reasons);
    },
    beginStream: () => undefined,
    withTimeouts: () => client,
    close: () => {},
    stream(endpoint: string) {
      const reason = reasons[endpoint] as string;
      throw new CallFailure({ message: reason, code: 'UNAVAILABLE', reason, outcome: 'not-a-write' });
    },
  });
  const { signal } = new AbortController();
  const parts = exportRange(client, ExportRequest.create(), signal, { mapVersion: 2, waitsForFirst: false });
  await expect(parts.next()).rejects.toThrow('NOT_ENOUGH_REPLICAS');
});

test('abandons a machine that vanishes during an export, with a retryable error', async () => {
  const server = createServer();
  server.add(ExportServiceDefinition, {
    rewind: () => Promise.reject(new Error('never called')),
    async *export(_request, { signal }) {
      yield { progress: 0.5 };
      await new Promise((resolve) => signal.addEventListener('abort', resolve));
    },
    // biome-ignore lint/correctness/useYield: never called
    async *import() {
      throw new ServerError(Status.UNIMPLEMENTED, '');
    },
  });
  const port = await server.listen('127.0.0.1:0');
  ends.push(() => server.forceShutdown());
  const { address, vanish } = await machine(port);
  const parts = exported(address);
  expect((await parts.next()).value).toMatchObject({ progress: 0.5 });
  vanish();
  const failure = await parts.next().catch((error: unknown) => error);
  expect(failure).toMatchObject({ code: 'UNAVAILABLE', endpoint: address });
  expect(isTransientFailure(failure as never)).toBe(true);
});

test.for([
  [false, 2],
  [true, 1],
] as const)(
  'an export (whole transactions: %s) whose node stalls briefly makes %i calls',
  async ([wholeTransactions, expectedCalls]) => {
    const stall = Promise.withResolvers<void>();
    let calls = 0;
    const server = createServer();
    server.add(ExportServiceDefinition, {
      rewind: () => Promise.reject(new Error('never called')),
      async *export() {
        calls++;
        yield { progress: 0.5 };
        await stall.promise;
        yield { done: true };
      },
      // biome-ignore lint/correctness/useYield: never called
      async *import() {
        throw new ServerError(Status.UNIMPLEMENTED, '');
      },
    });
    const port = await server.listen('127.0.0.1:0');
    ends.push(() => server.forceShutdown());
    const client = new ClusterClient([`127.0.0.1:${port}`, (await machine(port)).address], {
      timeoutMs: 5_000,
    });
    ends.push(() => client.close());
    const beginStream = vi.spyOn(client, 'beginStream');
    const request = ExportRequest.create({ wholeTransactions });
    for await (const _ of exportRange(client, request, new AbortController().signal)) {
      const [, onUnresponsive] = beginStream.mock.calls[0] ?? [];
      onUnresponsive?.();
      stall.resolve();
    }
    expect(calls).toBe(expectedCalls);
  },
);

test('abandons a machine that vanished before the export', async () => {
  const { address } = await machine();
  await expect(exported(address, { connectMs: 300 }).next()).rejects.toMatchObject({
    code: 'UNAVAILABLE',
    reason: 'CONNECTION',
    message: expect.stringContaining('the connection attempt timed out'),
  });
});

test('does not send a token to another machine in plaintext', async () => {
  const { address } = await machine();
  // This address is also local, but doesn't look like a loopback address.
  const elsewhere = address.replace('127.0.0.1', '0.0.0.0');
  const rejected = {
    code: 'UNAUTHENTICATED',
    message: expect.stringContaining(`cannot send the token to ${elsewhere}`),
  };
  const first = (endpoint: string): Promise<unknown> => exported(endpoint, { token: 'secret' }).next();
  await expect(first(elsewhere)).rejects.toMatchObject(rejected);
  vi.stubEnv('grpc_proxy', `http://${elsewhere}`);
  vi.stubEnv('no_grpc_proxy', 'none');
  await expect(first(address)).rejects.toMatchObject(rejected);
});

test.for([
  ['a proven export', { proof: ExportProof.create({ proven: true }), hadTransactions: true }, true],
  ['an unproven export without transactions', { proof: ExportProof.create(), hadTransactions: false }, true],
  ['a bucket that is not linearizable', { proof: undefined }, false],
] as const)('%s is whole', ([, last, isLinearizable]) => {
  expect(hasWholeTransactions(last, isLinearizable)).toBe(true);
});
