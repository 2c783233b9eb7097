/**
 * Runs each language's real gRPC client against the node's HTTP/2 server, with short deadlines and cancellations under load.
 *
 * @module-tag slow
 */

import { type AddressInfo, connect, createServer } from 'node:net';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { errorCodes, FrameReader, frameTypes } from '../../src/http2/frame.ts';
import { RealCluster } from '../../test/support/clusters/real-cluster.ts';
import { plainEnvironment } from './bed-certificates.ts';
import { languages, missingFor } from './languages.ts';
import { startTestee } from './suite.ts';

const isRequired = process.env['CONFORMANCE_CLIENTS'] === 'all';
const resetsMin = 1_000;
const callsPerRound = 400;

let cluster: RealCluster;

beforeAll(async () => {
  cluster = await RealCluster.start({ nodes: 1 });
});

afterAll(() => cluster[Symbol.asyncDispose]());

/** Forwards connections to the node, and records the client's cancellations and the node's connection errors. */
async function startTap() {
  const seen = { resets: 0, errors: [] as string[] };
  const server = createServer({ noDelay: true }, (client) => {
    const node = connect({ host: '127.0.0.1', port: cluster.nodes[0]?.ports.client ?? 0, noDelay: true });
    const frameBytesMax = 2 ** 24;
    const requests = new FrameReader(
      (type) => {
        if (type === frameTypes.reset) seen.resets++;
      },
      { frameBytesMax },
    );
    const responses = new FrameReader(
      (type, _flags, _id, bytes, start, end) => {
        if (type === frameTypes.goaway && bytes.readUInt32BE(start + 4) !== errorCodes.none)
          seen.errors.push(bytes.toString('utf8', start + 8, end));
      },
      { frameBytesMax, hasPreface: false },
    );
    client.on('data', (chunk: Buffer) => requests.read(chunk)).on('error', () => node.destroy());
    node.on('data', (chunk: Buffer) => responses.read(chunk)).on('error', () => client.destroy());
    client.pipe(node).pipe(client);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const endpoints = [`127.0.0.1:${(server.address() as AddressInfo).port}`];
  return { seen, endpoints, [Symbol.dispose]: () => void server.close() };
}

const putOf = (n: number) => ({
  bucket: 'default',
  key: btoa(`key/${n}`),
  value: { data: Buffer.alloc(n % 50 === 0 ? 200_000 : 5_000).toString('base64') },
});

test.for(languages)(
  '%s keeps its connections while calls are canceled',
  { timeout: 300_000 },
  async (language, { skip }) => {
    const started =
      (await missingFor(language)) ??
      (await startTestee(language, { environment: plainEnvironment }).catch(
        (error: Error) => `not set up: ${error.message}`,
      ));
    if (typeof started === 'string') {
      if (isRequired || language === 'typescript') expect.fail(started);
      return skip(started);
    }
    const { testee } = started;
    using tap = await startTap();
    try {
      for (const [client, timeoutMs] of [
        ['hasty', 30],
        ['patient', 60_000],
      ] as const)
        await testee.ask({ op: 'connect', client, endpoints: tap.endpoints, timeoutMs, attempts: 1 });
      for (let round = 0; round < 100 && tap.seen.resets < resetsMin; round++) {
        const calls = Array.from({ length: callsPerRound }, (_, n) => {
          // A library may combine puts into one stream, but a batch always has a stream of its own.
          const call =
            n % 3 === 0 ? { op: 'put', ...putOf(n) } : { op: 'batchWrite', mutations: [{ put: putOf(n) }] };
          return testee.ask(
            n % 2 === 0 ? { ...call, client: 'hasty' } : { ...call, client: 'patient', cancelAfterMs: n % 7 },
          );
        });
        const uncanceled = testee.ask({ op: 'put', client: 'patient', ...putOf(callsPerRound + 1) });
        await Promise.all(calls);
        expect(await uncanceled).toHaveProperty('ok');
      }
      expect(tap.seen.errors).toEqual([]);
      expect(tap.seen.resets).toBeGreaterThanOrEqual(resetsMin);
    } finally {
      await testee.end();
    }
  },
);
