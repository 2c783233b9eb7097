/**
 * `kindred export`, `import`, `backup` and `restore` between two clusters.
 *
 * @module-tag slow
 */

import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Change } from '../../src/gen/kindred/v1/kv.ts';
import { BlindWrite } from '../../src/gen/kindred/v1/types.ts';
import { type LocalNode, type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { until } from '../support/clusters/real-cluster.ts';
import { type CommandResult, runCommandLine } from '../support/fakes/scripted-node.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';

const buckets = [
  { name: 'default' },
  { name: 'last', conflict_policy: 'last-write-wins', ttl_ms: 3_600_000 },
  { name: 'exact', conflict_policy: 'linearizable' },
];
let from: LocalNodes;
let to: LocalNodes;
let directory: string;

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'kindred-export-'));
  const access = { audit_log: join(directory, '{id}.log') };
  [from, to] = await Promise.all([startLocalNodes(3, { buckets, access }), startLocalNodes(2)]);
  await fill(first(from));
});

afterAll(async () => {
  await Promise.all([from?.stop(), to?.stop()]);
  rmSync(directory, { recursive: true, force: true });
});

const addSibling = { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING } as const;
const plainKeys = 300;

function first({ nodes }: LocalNodes): LocalNode {
  return nodes[0] as LocalNode;
}

function run(cluster: LocalNodes, args: readonly string[], input?: string | Buffer): Promise<CommandResult> {
  return runCommandLine(
    first(cluster).address,
    [...args, '--timeout', '30s'],
    input === undefined ? {} : { input: String(input) },
  );
}

async function fill({ clients }: LocalNode): Promise<void> {
  // A stall can make the leader of a linearizable key step down.
  const [{ keyValue }, retrying] = [clients, retryingClient(clients)];
  const put = (name: string, text: string, more: object = {}, bucket = ''): Promise<unknown> =>
    keyValue.put({ key: { bucket, key: Buffer.from(name) }, value: { data: Buffer.from(text) }, ...more });
  const plain = Array.from({ length: plainKeys }, (_, at) => put(`plain-${at}`, 'x'.repeat(at)));
  await Promise.all(plain);
  await put('raced', 'red', { causality: addSibling });
  await put('raced', 'blue', { causality: addSibling });
  await put('gone', 'x');
  await keyValue.delete({ key: { key: Buffer.from('gone') } });
  await put('brief', 'x', { expiry: { $case: 'expireTime', value: { seconds: 1_000_000_000, nanos: 0 } } });
  const grouped = { group: Buffer.from('ann'), groupKey: Buffer.from('cart') };
  await keyValue.put({ key: grouped, value: { data: Buffer.from('tea') } });
  const changes: Change[] = [{ path: ['likes'], change: { $case: 'count', value: '7' } }];
  await keyValue.update({ key: { key: Buffer.from('page') }, changes });
  await put('a', 'last', {}, 'last');
  await retrying.put({
    key: { bucket: 'exact', key: Buffer.from('a') },
    value: { data: Buffer.from('exact') },
  });
  await retrying.update({ key: { bucket: 'exact', key: Buffer.from('n') }, changes });
}

/**
 * Returns the sorted record lines, without the header, whose timestamp varies. A cluster can drop the expired value of `brief` at any
 * time, so its line has only the key and the clock.
 */
function recordsOf(exported: string): readonly string[] {
  return exported
    .split('\n')
    .filter((line) => line.startsWith('{"key"'))
    .map((line) => (line.includes(`"${btoa('brief')}"`) ? line.replace(/,"versions":.*/, '}') : line))
    .sort();
}

test('records are unchanged after an export, an import into another cluster and a second export', async () => {
  const exported = await run(from, ['export']);
  expect(exported.err).toBe(`exported ${plainKeys + 5} records from bucket default\n`);
  expect(exported.code).toBe(0);
  const lines = recordsOf(exported.out);
  expect(lines).toHaveLength(plainKeys + 5);
  expect(lines.filter((line) => !line.includes('"versions"'))).toHaveLength(1);

  const imported = await run(to, ['import', '--json'], exported.out);
  expect(imported.json()).toEqual({
    merged: plainKeys + 5,
    contained: 0,
    kept: 0,
    failed: 0,
    failures: [],
    done: plainKeys + 5,
    problem: null,
    shortestLifetimeMs: null,
    longestLifetimeMs: null,
    neverExpire: plainKeys + 3,
    alreadyExpired: 1,
  });
  expect(recordsOf((await run(to, ['export'])).out)).toEqual(lines);
  const audited = {
    event: 'administration',
    method: 'Export',
    request: { bucket: 'default' },
    outcome: 'done',
  };
  await until(async () => readFileSync(join(directory, 'n1.log'), 'utf8') !== '');
  expect(JSON.parse(readFileSync(join(directory, 'n1.log'), 'utf8'))).toMatchObject(audited);
  expect((await run(to, ['get', 'raced'])).code).toBe(5);
  expect((await run(to, ['resolve', 'raced', '--pick', 'latest'])).code).toBe(0);
  expect((await run(to, ['get', 'raced'])).out).toBe('blue');
  const again = await run(to, ['import'], exported.out);
  expect(again.err).toContain('imported 305 records (305 already present)');
  expect((await run(to, ['get', 'raced'])).out).toBe('blue');
  expect((await run(to, ['get', 'page'])).out).toContain('7');
});

test('exports work with gzip, jq and split', async () => {
  const file = join(directory, 'carts.jsonl.gz');
  expect(
    (await run(from, ['export', '--output', file, '--prefix', 'plain-1', '--json'])).json(),
  ).toMatchObject({
    bucket: 'default',
    records: 111,
  });
  expect((await run(from, ['export', '--output', file])).err).toContain('already exists');
  const tools = `gunzip < ${file} | jq -c . | split -l 50 - ${directory}/part- && cat ${directory}/part-*`;
  const text = execFileSync('bash', ['-c', tools], { encoding: 'utf8' });
  expect((await run(to, ['import'], text)).code).toBe(0);
  expect((await run(to, ['import', file])).err).toContain('imported 111 records (111 already present)');
  const keys = execFileSync('bash', ['-c', `gunzip < ${file} | jq -r 'select(.key) | .key.key | @base64d'`]);
  expect(keys.toString().split('\n')).toContain('plain-123');
});

test('rejects a truncated file before sending anything, and reports a truncated pipe at its end', async () => {
  const { out } = await run(from, ['export', '--prefix', 'plain-2']);
  const cut = out.split('\n').slice(0, 60).join('\r\n');
  const file = join(directory, 'cut.jsonl');
  writeFileSync(file, cut);
  const rejected = await run(to, ['import', file, '--bucket', 'nobody']);
  expect([rejected.code, rejected.err]).toEqual([2, expect.stringContaining('has no end marker')]);
  const taken = await run(to, ['import', file, '--incomplete', '--skip', '9']);
  expect([taken.code, taken.err]).toEqual([0, expect.stringContaining('imported 50 records')]);
  const piped = await run(to, ['import'], cut);
  expect([piped.code, piped.err]).toEqual([1, expect.stringContaining('the export is incomplete')]);
  expect(piped.err).toContain('imported 59 records');
  const unknown = await run(to, ['import', '--bucket', 'nobody'], out);
  expect([unknown.code, unknown.err]).toEqual([1, expect.stringContaining('kindred bucket create')]);
});

test('resumes an interrupted export', async () => {
  const { clients } = first(from);
  const range = { bucket: '' };
  const seen: string[] = [];
  let token = new Uint8Array();
  for (let done = false; !done; ) {
    const ending = new AbortController();
    try {
      for await (const part of clients.exports.export(
        { range, resumeToken: token },
        { signal: ending.signal },
      )) {
        for (const { key } of part.records) seen.push(Buffer.from(key?.key ?? []).toString());
        token = new Uint8Array(part.resumeToken);
        ({ done } = part);
        if (!done) ending.abort();
      }
    } catch (error) {
      if (!ending.signal.aborted) throw error;
    }
  }
  expect(seen).toHaveLength(plainKeys + 5);
  expect(new Set(seen).size).toBe(plainKeys + 5);
  const other = { range: { bucket: 'last' }, resumeToken: token };
  await expect(clients.exports.export(other)[Symbol.asyncIterator]().next()).rejects.toMatchObject({
    code: 3,
  });
});

test('an import fails over to other nodes when one stops', async () => {
  const { out } = await run(from, ['export']);
  const cluster = await startLocalNodes(3);
  try {
    const records = recordsOf(out).map((line) => JSON.parse(line) as { key: { key?: string } });
    const many = Array.from({ length: 20 }, (_, at) =>
      records.map((record) => {
        const name = `${at}/${Buffer.from(record.key.key ?? '', 'base64')}`;
        return JSON.stringify({ ...record, key: { key: Buffer.from(name).toString('base64') } });
      }),
    ).flat();
    const [stopping, other] = cluster.nodes as [LocalNode, LocalNode];
    const endpoints = cluster.nodes.map(({ address }) => address).join(',');
    const importing = runCommandLine(endpoints, ['import', '--incomplete', '--json', '--timeout', '30s'], {
      input: many.join('\n'),
    });
    const last = { key: { key: Buffer.from('0/plain-7') } };
    await until(async () => (await other.clients.keyValue.get(last)).versions.length > 0);
    await stopping.node.stop({ deadlineMs: 0 });
    expect((await importing).json()).toMatchObject({ merged: many.length, failures: [] });
  } finally {
    await cluster.stop();
  }
});

test('restores all buckets into a smaller cluster, and one bucket under a new name', async () => {
  const folder = join(directory, 'backup');
  const made = await run(from, ['backup', folder, '--json']);
  expect(made.json()).toMatchObject({
    cluster: 'local',
    buckets: [
      // The expired key is included, because its write may still be retried.
      { name: 'default', records: plainKeys + 5, done: true },
      { name: 'exact', records: 2, done: true },
      { name: 'last', records: 1, done: true },
    ],
  });
  expect((await run(from, ['backup', folder])).err).toContain('choose another directory');
  expect((await run(to, ['restore', folder, '--check'])).out).toContain(
    'the backup is valid: 308 records from cluster local',
  );

  const restored = await run(to, ['restore', folder]);
  expect(restored.out).toContain('last: 1 record, 0 already present');
  expect(restored.err).toContain('bucket last had a replication factor of 3');
  expect(restored.code).toBe(0);
  expect((await run(to, ['get', 'a', '--bucket', 'last'])).out).toBe('last');
  expect((await run(to, ['get', 'a', '--bucket', 'exact'])).out).toBe('exact');
  expect((await run(to, ['get', 'n', '--bucket', 'exact'])).out).toContain('7');
  const { buckets: present } = (await run(to, ['buckets', '--json'])).json() as { buckets: object[] };
  expect(present).toContainEqual(expect.objectContaining({ name: 'last', ttlMs: 3_600_000, replication: 2 }));

  const beside = await run(to, ['restore', folder, '--bucket', 'default', '--into', 'default-old']);
  expect([beside.code, beside.out]).toEqual([0, expect.stringContaining('default-old: 305 records')]);
  expect((await run(to, ['get', 'raced', '--bucket', 'default-old'])).code).toBe(5);
});

test('reports a corrupt backup before restoring anything', async () => {
  const folder = join(directory, 'damaged');
  await run(from, ['backup', folder]);
  const [file = ''] = readdirSync(folder).filter((name) => name.startsWith('default'));
  const bytes = readFileSync(join(folder, file));
  const middle = bytes.length >> 1;
  for (const [corruption, problem] of [
    [() => truncateSync(join(folder, file), bytes.length - 9), 'bytes, but should have'],
    [() => writeFileSync(join(folder, file), bytes.with(middle, bytes.readUInt8(middle) ^ 0xff)), file],
    [() => rmSync(join(folder, file)), 'is missing'],
  ] as const) {
    corruption();
    const rejected = await run(to, ['restore', folder, '--bucket', 'default', '--into', 'unwanted']);
    expect([rejected.code, rejected.err]).toEqual([2, expect.stringContaining(problem)]);
  }
  expect((await run(to, ['buckets'])).out).not.toContain('unwanted');
});

test('the export of a prefix is in order', async () => {
  const { out } = await run(from, ['export', '--prefix', 'plain-']);
  const keys = out
    .split('\n')
    .flatMap((line) => (line.startsWith('{"key"') ? atob(JSON.parse(line).key.key) : []));
  expect(keys).toEqual(Array.from({ length: plainKeys }, (_, at) => `plain-${at}`).sort());
});

test('one group can be exported, and rows or records can be imported into one', async () => {
  const csv = await run(from, ['export', 'default/ann', '--format', 'csv']);
  expect([csv.code, csv.out]).toEqual([0, 'key,value\ncart,tea\n']);
  expect((await run(to, ['import', '-b', 'default/ben'], csv.out)).code).toBe(0);
  expect((await run(to, ['get', 'cart', '-b', 'default/ben'])).out).toBe('tea');

  const plain = await run(from, ['export', '--prefix', 'plain-299']);
  expect((await run(to, ['import', '--group', 'ben'], plain.out)).code).toBe(0);
  expect((await run(to, ['scan', '-b', 'default/ben'])).out).toBe('cart\nplain-299\n');

  const grouped = await run(from, ['export', '--group', 'ann']);
  expect(grouped.err).toBe('exported 1 record from bucket default/ann\n');
  expect((await run(to, ['import', '-b', 'default/ann'], grouped.out)).code).toBe(0);
  const other = await run(to, ['import', '-b', 'default/ben'], grouped.out);
  expect([other.code, other.err]).toEqual([1, expect.stringContaining('another group')]);
});

test('a lock and a transaction accept a group in the bucket', async () => {
  const writes = [{ key: 'k', put: 'v' }];
  expect((await run(from, ['transact', '-b', 'exact/g'], JSON.stringify({ writes }))).code).toBe(0);
  expect((await run(from, ['get', 'k', '-b', 'exact', '--group', 'g'])).out).toBe('v');
  expect((await run(from, ['lock', 'l', '-b', 'exact/g', '--', 'true'])).code).toBe(0);
});
