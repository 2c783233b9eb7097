// @module-tag slow

/** One client sends every RPC the largest requests on the most streams, and the node must stay within its memory budget. */

import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { request as httpRequest } from 'node:http';
import { type ClientHttp2Session, connect, type OutgoingHttpHeaders } from 'node:http2';
import { gzipSync } from 'node:zlib';
import { type DescField, type DescMessage, ScalarType } from '@bufbuild/protobuf';
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { Wan } from '../../src/dev/wan.ts';
import { decodedSize, type MessageShape, shapeOf } from '../../src/grpc-server/decoded-size.ts';
import { registry } from '../../src/http-api/connect-protocols.ts';
import { allocatorEnvironment } from '../support/clusters/allocator-environment.ts';
import { statusOf, takePeakMib } from '../support/clusters/process-usage.ts';
import { RealCluster, type RealNode } from '../support/clusters/real-cluster.ts';
import { field, listsOf, longestRequest } from '../support/grpc/large-requests.ts';
import { grpcMessage } from '../support/grpc/raw-http2.ts';

const mib = 2 ** 20;
const budgetMib = 256;
/** The limit of a container that gives its node this budget. */
const hardLimitMib = Math.floor(budgetMib / 0.75);
const streamsMax = 100;
const messageBytes = 5 * mib - 1024;
/** The limit of batches, and of the messages of request streams. */
const batchBytes = 4 * mib - 1024;
const decodedBytesMax = 32 * mib;

interface Rpc {
  readonly name: string;
  readonly path: string;
  /** Reflection has no descriptor. */
  readonly input?: DescMessage;
  readonly kind: string;
}

const rpcs: readonly Rpc[] = [
  ...[...registry]
    .flatMap((type) => (type.kind === 'service' ? type.methods : []))
    .map(({ parent, name, input, methodKind }) => ({
      name: `${parent.name}.${name}`,
      path: `/${parent.typeName}/${name}`,
      input,
      kind: methodKind,
    })),
  ...['v1', 'v1alpha'].map((version) => ({
    name: `ServerReflection ${version}`,
    path: `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`,
    kind: 'bidi_streaming',
  })),
];

const key = field(2, 'k');
/** Valid requests that keep a stream open. For the other streams, an empty request does. */
const openingRequests: Readonly<Record<string, Buffer>> = {
  Watch: field(1, key),
  Scan: field(1),
  Export: field(1),
  BatchGet: Buffer.concat(Array(100).fill(field(1, key))),
  Pipeline: Buffer.concat(
    Array.from({ length: 100 }, (_, id) => field(1, Buffer.of(8, id), field(2, field(1, key)))),
  ),
  ServerReflectionInfo: field(4, 'kindred.v1.ExportService'),
};

function openingRequest({ path }: Pick<Rpc, 'path'>): Buffer {
  return openingRequests[path.slice(path.lastIndexOf('/') + 1)] ?? Buffer.alloc(0);
}

function headersOf(path: string): OutgoingHttpHeaders {
  return { ':method': 'POST', ':path': path, 'content-type': 'application/grpc', te: 'trailers' };
}

function padded(rpc: Rpc): Buffer {
  return Buffer.concat([
    openingRequest(rpc),
    field(999, Buffer.alloc((rpc.kind === 'bidi_streaming' ? batchBytes : messageBytes) - 2048)),
  ]);
}

/** Starts `count` tasks, and waits until `finishing` of them have finished. */
function times(count: number, start: () => Promise<unknown>, finishing = count): Promise<void> {
  let left = finishing;
  return new Promise((resolve, reject) => {
    for (let started = 0; started < count; started++) start().then(() => --left === 0 && resolve(), reject);
  });
}

/** Returns how many responses to wait for. Only a server stream keeps its request, and an unread pipeline makes the others wait. */
function awaited({ kind }: Rpc): number {
  return kind === 'server_streaming' ? streamsMax : 4;
}

describe.skipIf(process.platform !== 'linux').each(['own', 'node'])('listen.http2: %s', (http2) => {
  let cluster: RealCluster;
  let node: RealNode;
  const sessions: ClientHttp2Session[] = [];

  /** Defines a suite for only one server. `describe.runIf` would report skipped tests, which fail the release run. */
  function describeFor(server: string, name: string, suite: () => void): void {
    if (http2 === server) describe(name, suite);
  }

  beforeAll(async () => {
    cluster = await RealCluster.start({
      nodes: 1,
      settings: [
        `memory.budget_bytes=${budgetMib * mib}`,
        `listen.http2=${http2}`,
        'http.api=true',
        'cluster.partitions=64',
      ],
      of: () => ({ environment: allocatorEnvironment }),
    });
    node = cluster.node(0);
    for (const name of ['k', ...Array(20).keys()])
      await node.keyValue.put({
        key: { key: Buffer.from(`${name}`) },
        value: { data: Buffer.alloc(200_000) },
      });
  });

  afterAll(() => cluster[Symbol.asyncDispose]());

  /** Starts a new process under the hard limit. The allocator and V8 each keep freed memory, so different kinds of load would add up. */
  async function restartAndAwait(target: RealCluster | RealNode): Promise<void> {
    await node.kill('SIGKILL');
    node.start();
    await target.ready();
    // Unlike a cgroup, this limit needs no privileges. It also covers the stacks and other mappings that the node has never touched.
    const untouchedMib = statusOf(node.pid, 'VmData') - statusOf(node.pid, 'RssAnon');
    execFileSync('prlimit', [
      `--pid=${node.pid}`,
      `--data=${Math.round((untouchedMib + hardLimitMib) * mib)}`,
    ]);
  }

  const restart = (): Promise<void> => restartAndAwait(cluster);

  /** Opens a connection. If `isReading` is false, the node can send headers on it, but no messages. */
  function open(isReading: boolean, address = node.address): ClientHttp2Session {
    const settings = isReading ? {} : { initialWindowSize: 0 };
    const session = connect(`http://${address}`, { maxSessionMemory: 4_000, settings }).on('error', () => {});
    sessions.push(session);
    return session;
  }

  /** Resolves once the node has responded or reset the stream, or else once `isSettled` is true and the whole body is sent. */
  function call(
    session: ClientHttp2Session,
    { path, kind }: Rpc,
    body: Buffer,
    headers: OutgoingHttpHeaders = {},
  ): Promise<unknown> {
    const stream = session.request({ ...headersOf(path), ...headers });
    return new Promise((resolve) => {
      stream
        .on('error', () => {})
        .on('response', resolve)
        .on('close', resolve)
        .resume();
      if (kind === 'bidi_streaming' && openingRequest({ path }).length > 0) stream.write(body);
      else stream.end(body);
    });
  }

  function post(path: string, contentType: string, body: Buffer, ended: AbortSignal): Promise<unknown> {
    const headers = { 'content-type': contentType };
    return new Promise((resolve) => {
      httpRequest(
        `${node.httpOrigin}${path}`,
        { method: 'POST', headers, agent: false, signal: ended },
        resolve,
      )
        .on('error', resolve)
        .end(body);
    });
  }

  /** Disconnects the client, and checks that the node still serves a large put and has never exceeded its budget. */
  async function expectWithinBudget(): Promise<void> {
    expect(node.isRunning, node.log).toBe(true);
    for (const session of sessions.splice(0)) session.destroy();
    const put = { key: { key: Buffer.from('k') }, value: { data: Buffer.alloc(200_000) } };
    await expect.poll(() => node.keyValue.put(put), { timeout: 60_000 }).toBeDefined();
    expect(takePeakMib(node.pid)).toBeLessThanOrEqual(budgetMib);
  }

  // With node:http2, the calls of one kind differ only after the transport.
  const walked = rpcs.filter(({ path }) => http2 === 'own' || /Service\/(Put|Watch|Pipeline)$/.test(path));

  describe('large requests', () => {
    beforeAll(restart);

    test.for(walked)('$name with the largest request on every stream', async (rpc) => {
      const [session, body] = [open(false), grpcMessage(padded(rpc))];
      await times(streamsMax, () => call(session, rpc, body), awaited(rpc));
      await expectWithinBudget();
    });
  });

  describeFor('own', 'long lists', () => {
    beforeAll(restart);

    test.for(walked.filter(({ input }) => listsOf(input).length > 0))(
      '$name with the longest lists',
      async (rpc) => {
        const session = open(true);
        for (const list of listsOf(rpc.input)) {
          const longest = longestRequest(list, batchBytes);
          // This list just passes the limits, so the node builds it.
          let built = longest;
          while (
            decodedSize(shapeOf(rpc.path.slice(1)) as MessageShape, built, decodedBytesMax).excess !==
            undefined
          )
            built = longestRequest(list, Math.floor(0.8 * built.length));
          await Promise.all(
            [longest, built, built].map((each) =>
              call(session, { ...rpc, kind: 'unary' }, grpcMessage(each)),
            ),
          );
        }
        await expectWithinBudget();
      },
    );
  });

  describeFor('own', 'pieces', () => {
    beforeAll(restart);

    test('Import with the largest record', async () => {
      const rpc = rpcs.find(({ path }) => path.endsWith('/Import')) as Rpc;
      const data = field(999, Buffer.alloc(batchBytes - 1024));
      const continued = grpcMessage(Buffer.concat([field(2, data), Buffer.of(24, 1)]));
      const body = Buffer.concat([...Array(18).fill(continued), grpcMessage(field(2, data))]);
      const stream = open(true).request(headersOf(rpc.path));
      const [trailers] = await once(stream.end(body).resume(), 'trailers');
      expect(trailers['grpc-status']).toBe('0');
      await expectWithinBudget();
    });
  });

  // node:http2 can only enlarge the windows of all of a connection's streams at once.
  describeFor('node', 'a distant client', () => {
    // Waiting for the cluster would open a gRPC connection, which could take a part of the upload budget.
    beforeAll(() => restartAndAwait(node));

    test('Pipeline with an enlarged window on every stream', async () => {
      const wan = new Wan(['client', 'node'], 250);
      onTestFinished(() => wan.close());
      const session = open(true, `127.0.0.1:${await wan.proxy('client', 'node', node.ports.client)}`);
      await expect.poll(() => session.remoteSettings.initialWindowSize).toBeGreaterThan(3 * mib);
      wan.setRoundTrip(0);
      const part = grpcMessage(Buffer.alloc(3 * mib), 0, batchBytes);
      await times(streamsMax, async () => {
        const stream = session.request(headersOf('/kindred.v1.KeyValueService/Pipeline'));
        stream.on('error', () => {}).resume();
        await new Promise((resolve) => stream.on('close', resolve).write(part, resolve));
      });
      await new Promise((resolve) => session.ping(resolve));
      await expectWithinBudget();
    });
  });

  describe('compression', () => {
    beforeAll(restart);

    test.for(walked.filter(({ kind, path }) => kind !== 'unary' || path.endsWith('/Put')))(
      '$name with compressed requests',
      async (rpc) => {
        const [session, body] = [open(false), grpcMessage(gzipSync(padded(rpc)), 1)];
        await times(streamsMax, () => call(session, rpc, body, { 'grpc-encoding': 'gzip' }), 8);
        await expectWithinBudget();
      },
    );
  });

  describe('many connections', () => {
    beforeEach(restart);

    test.for(walked.filter(({ kind }) => kind !== 'unary'))(
      '$name with thousands of unread streams',
      async (rpc) => {
        const body = grpcMessage(openingRequest(rpc));
        await times(25, async () => {
          const session = open(false);
          const responses = times(streamsMax, () => call(session, rpc, body));
          // A pipeline doesn't respond while it waits for admission. The ping shows that the node has received the calls.
          if (rpc.path.endsWith('/Pipeline'))
            await new Promise((resolve) =>
              session.once('connect', () => setImmediate(() => session.ping(resolve))),
            );
          else await responses;
        });
        await expectWithinBudget();
      },
    );

    test.for(walked.filter(({ path }) => /\/(Put|BatchWrite|Import)$/.test(path)))(
      '$name with thousands of unfinished requests',
      async ({ path }) => {
        const part = grpcMessage(Buffer.alloc(60_000), 0, messageBytes);
        let rejected = 0;
        await times(40, async () => {
          const session = open(true);
          await times(streamsMax, async () => {
            const stream = session.request(headersOf(path));
            stream
              .on('error', () => {})
              .on('response', () => rejected++)
              .resume();
            await new Promise((resolve) => stream.write(part, resolve));
          });
        });
        await expect.poll(() => rejected, { timeout: 60_000 }).toBeGreaterThan(3_000);
        await expectWithinBudget();
      },
    );
  });

  describeFor('own', 'the HTTP API', () => {
    beforeAll(restart);
    const sent = new Set<DescField | undefined>();
    const overHttp = rpcs.filter(
      ({ kind, path }) => kind !== 'bidi_streaming' && path.startsWith('/kindred.'),
    );

    test.for(overHttp.filter(({ kind }) => kind !== 'unary'))(
      '$name over gRPC-Web and Connect',
      async (rpc) => {
        const ended = new AbortController();
        const body = grpcMessage(padded(rpc));
        // The node rejects concurrent uploads, so the streams are opened one at a time. Together, their requests exceed the budget.
        for (let count = 0; count < 52; count++)
          await post(
            rpc.path,
            count % 2 === 0 ? 'application/grpc-web+proto' : 'application/connect+proto',
            body,
            ended.signal,
          );
        ended.abort();
        await expectWithinBudget();
      },
    );

    test.for(overHttp.filter(({ input }) => listsOf(input).length > 0))(
      '$name with the longest lists in JSON',
      async (rpc) => {
        const ended = new AbortController();
        for (const list of listsOf(rpc.input)) {
          // The body is converted in the same way wherever a list is nested.
          if (sent.has(list.at(-1))) continue;
          sent.add(list.at(-1));
          const json = Buffer.from(longestJson(list));
          const [type, body] =
            rpc.kind === 'unary'
              ? ['application/json', json]
              : ['application/connect+json', grpcMessage(json)];
          await post(rpc.path, type, body, ended.signal);
        }
        ended.abort();
        await expectWithinBudget();
      },
    );
  });
});

/** Returns a request with almost as many values or members as a JSON body may have. */
function longestJson([first, ...rest]: readonly DescField[]): string {
  const { fieldKind, jsonName, message, scalar } = first as DescField;
  if (rest.length > 0)
    return fieldKind === 'list'
      ? `{"${jsonName}":[${longestJson(rest)}]}`
      : `{"${jsonName}":${longestJson(rest)}}`;
  const item =
    message !== undefined ? '{}' : scalar === ScalarType.STRING || scalar === ScalarType.BYTES ? '"AA"' : '1';
  const length = fieldKind === 'map' ? 29_900 : message === undefined ? 199_000 : 99_000;
  const items = Array.from({ length }, (_, at) => (fieldKind === 'map' ? `"${at}":${item}` : item));
  return fieldKind === 'map' ? `{"${jsonName}":{${items}}}` : `{"${jsonName}":[${items}]}`;
}
