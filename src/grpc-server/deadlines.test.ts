import { gzipSync } from 'node:zlib';
import { Metadata } from 'nice-grpc';
import { expect, test } from 'vitest';
import { withManualClock } from '../../test/support/fakes/manual-clock.ts';
import {
  type ClientPort,
  type ClientPortOptions,
  type Clients,
  failureOf,
} from '../../test/support/grpc/client-port.ts';
import { portForTest, stillWorks } from '../../test/support/grpc/connected-port.ts';
import { getRequest, rawCall } from '../../test/support/grpc/raw-call.ts';
import {
  callHeaders,
  endHeaders,
  endStream,
  frameTypes,
  grpcMessage,
} from '../../test/support/grpc/raw-http2.ts';
import { RawHttp2Client } from '../../test/support/grpc/raw-http2-client.ts';
import { OperationError } from '../core/failure.ts';
import { systemEnv } from '../env/system-env.ts';
import { BatchGetRequest } from '../gen/kindred/v1/kv.ts';

let port: ClientPort;
let clients: Clients;

async function start(options: ClientPortOptions = {}): Promise<void> {
  ({ port, clients } = await portForTest(options));
}

const key = { key: Buffer.from('k') };
const value = { data: Buffer.from('x') };

/** Starts a port whose operations wait in virtual time until their deadline and then fail, as the coordinator's do. */
async function startUnresponsive(options: ClientPortOptions = {}): Promise<number[]> {
  const { env, time } = withManualClock(systemEnv());
  await start({ ...options, env });
  const waits: number[] = [];
  port.coordination.before = async (operation) => {
    const waitMs = operation.deadlineMs - env.clock.monotonicMs();
    waits.push(waitMs);
    time.advance(waitMs);
    throw new OperationError({
      kind: 'quorum-timeout',
      outcome: 'unknown',
      required: 2,
      alive: 3,
      answered: 1,
      failures: [],
    });
  };
  return waits;
}

test('the server times out before the client, so that the error detail arrives', async () => {
  await startUnresponsive();
  const failure = await failureOf((options) =>
    clients.keyValue.put({ key, value }, { ...options, metadata: Metadata({ 'grpc-timeout': '300m' }) }),
  );
  expect(failure).toMatchObject({
    code: 4,
    detail: { reason: 2, writeOutcome: 2, required: 2, answered: 1 },
  });
});

test('applies a default deadline and caps long ones', async () => {
  const waits = await startUnresponsive({ requestMs: 300, requestMsMax: 600 });
  const failure = await failureOf((options) => clients.keyValue.get({ key }, options));
  expect(failure).toMatchObject({ code: 4, detail: { reason: 2 } });
  const long = await rawCall(port.address, { 'grpc-timeout': '100S' }, grpcMessage(getRequest));
  expect(long.grpcStatus).toBe('4');
  // The server reserves 20 ms or 5% for the response, whichever is greater.
  expect(waits).toEqual([280, 570]);
});

test.each(['', 'abc', '-1S', '99999999999S', '1', '1 S', '2147484S', '9999999M', '99999999H', '0n', '1.5S'])(
  'an unusual grpc-timeout (%s) gets a well-defined response',
  async (timeout) => {
    await start();
    const response = await rawCall(port.address, { 'grpc-timeout': timeout }, grpcMessage(getRequest));
    expect(['0', '4', '13']).toContain(response.grpcStatus);
    await stillWorks(clients);
  },
);

test('a response stream that reaches its deadline ends with a status', async () => {
  await start();
  const keys = Array.from({ length: 50 }, (_, i) => ({ key: Buffer.from(`k${i}`) }));
  const message = BatchGetRequest.encode(BatchGetRequest.fromPartial({ keys })).finish();
  const headers = { ':path': '/kindred.v1.KeyValueService/BatchGet' };
  for (const timeout of ['1n', '1m', '3m', '5m', '8m', '12m', '20m']) {
    for (let round = 0; round < 5; round++) {
      const response = await rawCall(
        port.address,
        { ...headers, 'grpc-timeout': timeout },
        grpcMessage(message),
      );
      expect(['0', '4'], timeout).toContain(response.grpcStatus);
    }
  }
});

test('a stream whose next message is malformed ends with a status', async () => {
  await start();
  const ask = grpcMessage(Buffer.from([58, 0]));
  for (let round = 0; round < 20; round++) {
    const requests = Array.from({ length: round }, () => ask);
    const response = await rawCall(
      port.address,
      { ':path': '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo' },
      Buffer.concat([...requests, grpcMessage(Buffer.alloc(0), 0, 0xffffffff)]),
    );
    expect(response.grpcStatus).toBe('8');
  }
});

test.each(['own', 'node'] as const)('%s HTTP/2: a late response keeps its detail', async (http2) => {
  await start({ http2 });
  const client = new RawHttp2Client(port.server.port);
  const head = callHeaders('/kindred.v1.KeyValueService/Get', [['grpc-timeout', '0n']]);
  // The request follows a whole other call, so its deadline has long passed.
  client.send(frameTypes.headers, endHeaders, 1, head);
  await stillWorks(clients);
  client.send(frameTypes.data, endStream, 1, grpcMessage(getRequest));
  await expect.poll(() => client.headers.at(-1)?.['grpc-status']).toBe('4');
  expect(client.headers.at(-1)).toHaveProperty('grpc-status-details-bin');
  client.socket.destroy();
});

test.each(['own', 'node'] as const)('%s HTTP/2: accepts a deadline that is a month away', async (http2) => {
  await start({ http2 });
  const month = { 'grpc-timeout': '720H' };
  // Compressed calls go through grpc-js, like streams.
  const compressed = grpcMessage(gzipSync(getRequest), 1);
  const headers = { ...month, 'grpc-encoding': 'gzip' };
  expect((await rawCall(port.address, headers, compressed)).grpcStatus).toBe('0');
  const seen: unknown[] = [];
  const watching = (async () => {
    for await (const view of clients.topology.watchTopology({}, { metadata: Metadata(month) })) {
      if (seen.push(view) === 2) return;
    }
  })();
  await expect.poll(() => seen.length).toBe(1);
  await stillWorks(clients);
  port.see(['n2']);
  await watching;
});
