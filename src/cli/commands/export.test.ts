/** Tests interrupted exports and imports against a node that stops responding. */

import { appendFileSync, existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createServer, type Server, ServerError, Status } from 'nice-grpc';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { until } from '../../../test/support/clusters/real-cluster.ts';
import { runCommandLine } from '../../../test/support/fakes/scripted-node.ts';
import { ExportedRecord, ExportServiceDefinition } from '../../gen/kindred/v1/export.ts';
import { KeyValueServiceDefinition } from '../../gen/kindred/v1/kv.ts';
import { TopologyServiceDefinition } from '../../gen/kindred/v1/topology.ts';

const names = ['a', 'b', 'c', 'd'];
const records = names.map((name) => ExportedRecord.fromPartial({ key: { key: Buffer.from(name) } }));
const directory = mkdtempSync(join(tmpdir(), 'kindred-broken-off-'));
let server: Server;
let endpoint: string;
/** After this many messages, streams either go silent or fail. */
let after = { messages: 1, end: 'silence' as 'silence' | 'failure' };
let isSilent = false;
const imported: string[] = [];

async function pause(signal: AbortSignal): Promise<void> {
  if (after.end === 'failure') {
    after = { messages: 100, end: 'silence' };
    throw new ServerError(Status.UNAVAILABLE, 'the node is shutting down');
  }
  isSilent = true;
  await new Promise((resolve) => signal.addEventListener('abort', resolve));
}

beforeAll(async () => {
  server = createServer();
  server.add(TopologyServiceDefinition, {
    getTopology: async () => ({ topology: { clusterId: 'shop' } }),
    // biome-ignore lint/correctness/useYield: never called
    async *watchTopology() {
      throw new ServerError(Status.UNIMPLEMENTED, '');
    },
    locate: async () => ({}),
    getPlacement: async () => ({}),
  });
  server.add(ExportServiceDefinition, {
    rewind: () => Promise.reject(new Error('never called')),
    async *export({ resumeToken }, { signal }) {
      const from = resumeToken[0] ?? 0;
      for (let at = from; at < records.length; at++) {
        if (at - from === after.messages) await pause(signal);
        const done = at === records.length - 1;
        yield { records: records.slice(at, at + 1), resumeToken: Buffer.from([at + 1]), progress: 0.5, done };
      }
    },
    async *import(requests, { signal }) {
      let messages = 0;
      for await (const request of requests) {
        if (messages++ === after.messages) await pause(signal);
        for (const { key } of request.records) imported.push(Buffer.from(key?.key ?? []).toString());
        yield { merged: request.records.length };
      }
    },
  });
  const { scan } = KeyValueServiceDefinition.methods;
  server.add(
    { ...KeyValueServiceDefinition, methods: { scan } },
    {
      async *scan({ resumeToken }, { signal }) {
        const from = resumeToken[0] ?? 0;
        const result = { versions: [{ body: { $case: 'value', value: {} } } as const] };
        for (let at = from; at < records.length; at++) {
          if (at - from === after.messages) await pause(signal);
          const rows = records.slice(at, at + 1).map(({ key }) => ({ key, result }));
          yield { rows, resumeToken: Buffer.from([at + 1]), done: at === records.length - 1 };
        }
      },
    },
  );
  endpoint = `127.0.0.1:${await server.listen('127.0.0.1:0')}`;
});

afterAll(async () => {
  await server.shutdown();
  rmSync(directory, { recursive: true, force: true });
});

function linesIn(file: string): number {
  return existsSync(file) ? readFileSync(file, 'utf8').split('\n').length - 1 : 0;
}

test('Ctrl-C stops an export and prints the command that resumes it', async () => {
  const file = join(directory, 'interrupted.jsonl');
  after = { messages: 2, end: 'silence' };
  const running = runCommandLine(endpoint, ['export', '--output', file]);
  await until(async () => linesIn(file) === 3);
  process.emit('SIGINT');
  const { code, err } = await running;
  expect([code, err]).toEqual([
    1,
    expect.stringContaining('interrupted after 2 records. To resume: kindred export'),
  ]);
  const [, resume = ''] = /--resume (\S+)/.exec(err) ?? [];
  // Simulate the partial line that a full disk leaves behind.
  appendFileSync(file, '{"key":');
  after = { messages: 100, end: 'silence' };
  const other = await runCommandLine(endpoint, ['export', 'carts', '--output', file, '--resume', resume]);
  expect([other.code, other.err]).toEqual([
    2,
    expect.stringContaining('belongs to an export of bucket default'),
  ]);
  const gone = await runCommandLine(endpoint, ['export', '--output', file, '--resume', resume]);
  expect([gone.code, gone.err]).toEqual([0, 'exported 4 records from bucket default\n']);
  expect((await runCommandLine(endpoint, ['import', file])).err).toContain('imported 4 records');
});

test('a plain export gets its name only when it is complete', async () => {
  const file = join(directory, 'plain.csv');
  const words = ['export', '--format', 'csv', '--output', file];
  after = { messages: 2, end: 'silence' };
  const running = runCommandLine(endpoint, words);
  await until(async () => linesIn(file) + linesIn(`${file}.partial`) === 3);
  process.emit('SIGINT');
  const [, resume = ''] = /--resume (\S+)/.exec((await running).err) ?? [];
  expect(existsSync(file)).toBe(false);
  after = { messages: 100, end: 'silence' };
  expect((await runCommandLine(endpoint, [...words, '--resume', resume])).code).toBe(0);
  expect((await runCommandLine(endpoint, words)).err).toContain('already exists');
  expect([readFileSync(file, 'utf8'), existsSync(`${file}.partial`)]).toEqual([
    'key,value\na,\nb,\nc,\nd,\n',
    false,
  ]);
});

test('export and import resume automatically when a node ends the stream', async () => {
  const file = join(directory, 'whole.jsonl.gz');
  after = { messages: 1, end: 'failure' };
  expect((await runCommandLine(endpoint, ['export', '--output', file])).err).toContain('exported 4 records');
  after = { messages: 0, end: 'failure' };
  imported.length = 0;
  const { err } = await runCommandLine(endpoint, ['import', file]);
  expect(err).toContain('imported 4 records');
  expect(imported).toEqual(names);
});

test('Ctrl-C stops an import and prints the command that resumes it', async () => {
  const file = join(directory, 'again.jsonl');
  after = { messages: 100, end: 'silence' };
  await runCommandLine(endpoint, ['export', '--output', file]);
  after = { messages: 0, end: 'silence' };
  isSilent = false;
  const running = runCommandLine(endpoint, ['import', file, '--bucket', 'old']);
  await until(async () => isSilent);
  process.emit('SIGINT');
  const { code, err } = await running;
  expect(code).toBe(1);
  expect(err).toContain(`interrupted after 0 records. To resume: kindred import ${file} --bucket old\n`);
});

test('running the same resume command again never corrupts a finished export', async () => {
  const file = join(directory, 'twice.jsonl');
  /** Starts an export that hangs after one message. */
  const hanging = async (args: readonly string[]) => {
    after = { messages: 1, end: 'silence' };
    isSilent = false;
    const running = runCommandLine(endpoint, args);
    await until(async () => isSilent);
    return { running };
  };
  const first = await hanging(['export', '--output', file]);
  await until(async () => linesIn(file) === 2);
  process.emit('SIGINT');
  const resume = [
    'export',
    '--output',
    file,
    '--resume',
    /--resume (\S+)/.exec((await first.running).err)?.[1] ?? '',
  ];

  const slow = await hanging(resume);
  after = { messages: 100, end: 'silence' };
  expect((await runCommandLine(endpoint, resume)).code).toBe(0);
  const finished = readFileSync(file, 'utf8');
  const late = await hanging(resume);
  process.emit('SIGINT');
  expect([(await slow.running).code, (await late.running).code, readFileSync(file, 'utf8')]).toEqual([
    2,
    1,
    finished,
  ]);
});
