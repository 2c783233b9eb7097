/** How an import handles failures and Ctrl-C, against a node whose responses the test controls. */

import { createServer, type Server, ServerError, Status } from 'nice-grpc';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { runCommandLine } from '../../test/support/fakes/scripted-node.ts';
import { BucketServiceDefinition } from '../gen/kindred/v1/bucket.ts';
import { KeyValueServiceDefinition, type Operation, type PutRequest } from '../gen/kindred/v1/kv.ts';
import { TopologyServiceDefinition } from '../gen/kindred/v1/topology.ts';
import { BlindWrite, ConsistencyLevel, ErrorReason, WriteOutcome } from '../gen/kindred/v1/types.ts';

let server: Server;
let endpoint: string;
let nodes: number;
let defaultTtl: { readonly seconds: number } | undefined;
/** The cluster's time, which is years away from the local clock. */
const clusterSeconds = 1_500_000_000;
let readLevel: ConsistencyLevel;
let puts: PutRequest[];
/** Called for each put. It may throw to break the stream, or return the status of a failure. */
let onPut: (count: number) => object | undefined;

function resultOf({ id, op }: Operation): object {
  if (op?.$case !== 'put')
    return {
      id,
      result: { $case: 'get', value: { context: Buffer.from('seen'), report: { achieved: readLevel } } },
    };
  return { id, status: onPut(puts.push(op.value)) };
}

beforeAll(async () => {
  server = createServer();
  const { getBucket } = BucketServiceDefinition.methods;
  const bucket = {
    replication: 3,
    maxValueBytes: 1_000_000,
    defaultBlindWrite: BlindWrite.BLIND_WRITE_OVERWRITE,
  };
  server.add(
    { ...BucketServiceDefinition, methods: { getBucket } },
    { getBucket: async () => ({ bucket: { ...bucket, defaultTtl } }) },
  );
  const { getTopology } = TopologyServiceDefinition.methods;
  server.add(
    { ...TopologyServiceDefinition, methods: { getTopology } },
    {
      getTopology: async () => ({
        topology: { nodes: Array.from({ length: nodes }, () => ({})) },
        clusterTime: { micros: clusterSeconds * 1e6 },
      }),
    },
  );
  const { pipeline } = KeyValueServiceDefinition.methods;
  server.add(
    { ...KeyValueServiceDefinition, methods: { pipeline } },
    {
      async *pipeline(requests) {
        for await (const { operations } of requests) yield { results: operations.map(resultOf) };
      },
    },
  );
  endpoint = `127.0.0.1:${await server.listen('127.0.0.1:0')}`;
});

afterAll(() => server.forceShutdown());

beforeEach(() => {
  nodes = 3;
  defaultTtl = undefined;
  readLevel = ConsistencyLevel.CONSISTENCY_LEVEL_ALL;
  puts = [];
});

function dieOnce(count: number): undefined {
  if (count === 1) throw new ServerError(Status.UNAVAILABLE, 'Connection dropped');
}

const run = (input: string): ReturnType<typeof runCommandLine> =>
  runCommandLine(endpoint, ['import'], { input });
const rows = (count: number): string =>
  `key,value\n${Array.from({ length: count }, (_, n) => `k${n},v\n`).join('')}`;

test('without a request ID, a retry reads the key and supersedes the first attempt before the next row', async () => {
  onPut = dieOnce;
  const { code, err } = await run('key,value\na,1\na,2\n');
  expect([code, err]).toEqual([0, expect.not.stringContaining('siblings')]);
  expect(puts.map(({ value, causality }) => `${value?.data} ${causality?.$case}`)).toEqual([
    '1 blind',
    '1 context',
    '2 blind',
  ]);
});

test('a retry that could not read every replica is reported', async () => {
  onPut = dieOnce;
  readLevel = ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM;
  expect((await run(rows(1))).err).toContain('1 row had to be retried without a read from all replicas');
});

test('if another replica may coordinate the retry, both attempts carry the same request ID', async () => {
  onPut = dieOnce;
  nodes = 4;
  expect((await run(rows(1))).code).toBe(0);
  expect(puts[0]?.options?.requestId).toHaveLength(16);
  expect(puts[1]?.options).toEqual({ ...puts[0]?.options, retry: true });
});

test('a full bucket stops the import at the first row that was not written', async () => {
  const detail = {
    reason: ErrorReason.ERROR_REASON_TOO_LARGE,
    writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
  };
  const full = { code: Status.RESOURCE_EXHAUSTED, message: 'the bucket is full', detail };
  onPut = () => (String(puts.at(-1)?.key?.key) >= 'k2' ? full : undefined);
  const { code, err } = await run(rows(5));
  expect([code, err]).toEqual([1, expect.stringContaining('To resume: kindred import --skip 2')]);
  expect(err).not.toContain('NOT APPLIED');
});

test("the lifetimes cover the written rows, by the cluster's time and the bucket's default TTL", async () => {
  const exists = { code: Status.ALREADY_EXISTS, detail: { reason: ErrorReason.ERROR_REASON_KEY_EXISTS } };
  onPut = () => (String(puts.at(-1)?.key?.key) === 'kept' ? exists : undefined);
  const input = `id,end\na,${clusterSeconds + 60}\nb,\nc,${clusterSeconds - 1}\nkept,${clusterSeconds + 1}\n`;
  const args = ['import', '--expiry-field', 'end'];
  expect((await runCommandLine(endpoint, args, { input })).err).toMatch(
    /\nlifetimes: shortest 1m, longest 1m; 1 already expired; 1 row never expires\n$/,
  );
  defaultTtl = { seconds: 3600 };
  expect((await runCommandLine(endpoint, [...args, '--json'], { input })).json()).toMatchObject({
    shortestLifetimeMs: 60_000,
    longestLifetimeMs: 3_600_000,
    neverExpire: 0,
    alreadyExpired: 1,
  });
});

test('after Ctrl-C, an import starts no new block, and resumes right after the rows that it wrote', {
  tags: 'gate',
}, async () => {
  onPut = (count) => void (count === 1 && process.emit('SIGINT'));
  const { code, json } = await runCommandLine(endpoint, ['import', '--json'], { input: rows(40_000) });
  expect(puts.length).toBeLessThan(8000);
  expect([code, json()]).toMatchObject([1, { imported: puts.length, done: puts.length }]);
});

test('Ctrl-C stops an import, and the printed --skip resumes it without losing a row', {
  tags: 'gate',
}, async () => {
  onPut = (count) => void (count === 1 && process.emit('SIGINT'));
  // Large rows fill the writer's buffer before the input ends.
  const input = rows(40).replaceAll(',v\n', `,${'v'.repeat(600_000)}\n`);
  const { code, err } = await runCommandLine(endpoint, ['import', '--value-field', 'value'], { input });
  expect(puts.length).toBeLessThan(40);
  const [, skip = '0'] = /--skip (\d+)/.exec(err) ?? [];
  expect([code, err]).toEqual([
    expect.toBeOneOf([1, 3]),
    expect.stringContaining('kindred import --value-field value'),
  ]);
  const before = puts.length;
  const resume = skip === '0' ? [] : ['--skip', skip];
  expect((await runCommandLine(endpoint, ['import', ...resume], { input })).code).toBe(0);
  expect(puts.length - before).toBe(40 - Number(skip));
  expect(new Set(puts.map(({ key }) => String(key?.key))).size).toBe(40);
});
