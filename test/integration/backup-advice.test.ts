/**
 * The warnings of backup and restore are right, and the commands that they suggest work on a real cluster.
 *
 * @module-tag slow
 */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { type LocalNode, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { until } from '../support/clusters/real-cluster.ts';
import { type CommandResult, runCommandLine } from '../support/fakes/scripted-node.ts';

const accounts = { name: 'accounts', conflict_policy: 'linearizable' };

async function start(size: Parameters<typeof startLocalNodes>[0], ...buckets: object[]): Promise<LocalNode> {
  const cluster = await startLocalNodes(size, buckets.length === 0 ? {} : { buckets });
  onTestFinished(() => cluster.stop());
  return cluster.nodes[0] as LocalNode;
}

async function run({ address }: LocalNode, ...args: string[]): Promise<CommandResult> {
  const result = await runCommandLine(address, args);
  expect(result.code, `${args.join(' ')}: ${result.err}`).toBe(0);
  return result;
}

function newDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'kindred-advice-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  return directory;
}

async function backUp(node: LocalNode): Promise<string> {
  const directory = newDirectory();
  await run(node, 'backup', directory);
  return directory;
}

/** Runs every command that a message suggests, in order, and returns their output. */
async function follow(node: LocalNode, { err }: CommandResult): Promise<string> {
  let output = '';
  for (const [, command = ''] of err.matchAll(/: kindred (.*)$/gm)) {
    const args = command.split(' ').map((word) => word.replace(/^'(.*)'$/, '$1'));
    let result = await runCommandLine(node.address, args);
    // The advice says to wait until a deleted bucket's keys are gone.
    const isEarly = (): boolean => result.err.includes('still removing its keys');
    if (isEarly())
      await until(async () => {
        result = await runCommandLine(node.address, args);
        return !isEarly();
      }, 180_000);
    expect(result.code, `${command}: ${result.err}`).toBe(0);
    output += result.out + result.err;
  }
  expect(output, err).not.toBe('');
  return output;
}

async function bucketsOf(node: LocalNode): Promise<Record<string, Record<string, unknown>>> {
  const { buckets } = (await run(node, 'buckets', '--json')).json() as { buckets: { name: string }[] };
  return Object.fromEntries(buckets.map((bucket) => [bucket.name, bucket]));
}

async function replicasOf(node: LocalNode): Promise<Record<string, unknown>> {
  return Object.fromEntries(
    Object.entries(await bucketsOf(node)).map(([name, one]) => [name, one['replication']]),
  );
}

test('a restore from one node onto three gives every bucket three replicas', async () => {
  const from = await start(1, { name: 'default' }, { name: 'carts' }, accounts);
  await run(from, 'put', 'ann', '50', '--bucket', 'accounts');
  const directory = await backUp(from);
  const to = await start(3);
  const restored = await run(to, 'restore', directory);
  expect(restored.err.match(/\w+(?= had a replication factor of 1, and now has 3)/g)?.sort()).toEqual([
    'accounts',
    'carts',
  ]);
  expect(await replicasOf(to)).toEqual({ default: 3, carts: 3, accounts: 3 });
  expect((await run(to, 'get', 'ann', '--bucket', 'accounts')).out).toBe('50');
});

test('the advice for buckets with too few replicas works', async () => {
  const from = await start(1, { name: 'default' }, { name: 'carts' }, accounts);
  await run(from, 'put', 'ann', '50', '--bucket', 'accounts');
  const cluster = await startLocalNodes(3, { cluster: { replication: 1, partitions: 64 } });
  onTestFinished(() => cluster.stop());
  const to = cluster.node('n1');
  await follow(to, await run(to, 'restore', await backUp(from)));
  expect(await replicasOf(to)).toEqual({ default: 3, carts: 3, accounts: 3 });
  expect((await run(to, 'get', 'ann', '--bucket', 'accounts')).out).toBe('50');
});

test('a restore revives no deleted key of a bucket in use, and its advice works', async () => {
  const [from, to] = [
    await start(1, { name: 'default' }, accounts),
    await start(1, { name: 'default' }, accounts),
  ];
  for (const key of ['ann', 'bob']) await run(from, 'put', key, '50', '--bucket', 'accounts');
  const directory = await backUp(from);
  await run(to, 'restore', directory);
  for (const node of [from, to]) {
    await run(node, 'delete', 'ann', '--bucket', 'accounts');
    const rejected = await runCommandLine(node.address, ['restore', directory]);
    const deleted = await runCommandLine(node.address, ['get', 'ann', '--bucket', 'accounts']);
    expect([rejected.code, deleted.code]).toEqual([2, 4]);
    expect(await follow(node, rejected)).toContain('would create "ann"');
    for (const bucket of ['accounts', 'accounts-old'])
      expect((await run(node, 'get', 'ann', '--bucket', bucket)).out).toBe('50');
  }
});

test('--replication sets the replication factor of new buckets', async () => {
  const directory = await backUp(await start(1, { name: 'default' }, { name: 'carts' }, accounts));
  const to = await start(3);
  const rejected = await runCommandLine(to.address, ['restore', directory, '--replication', '4']);
  expect([rejected.code, await replicasOf(to)]).toEqual([2, { default: 3 }]);
  expect((await run(to, 'restore', directory, '--replication', '3')).err).toBe('');
  expect(await replicasOf(to)).toEqual({ default: 3, carts: 3, accounts: 3 });
});

test('the advice for existing buckets with other settings works', async () => {
  const saved = { value_bytes_max: 1_000, replication: 2 };
  const from = await start(2, { name: 'default', ...saved, read_level: 'two' }, { ...accounts, ...saved });
  const directory = await backUp(from);
  const present = { ttl_ms: 60_000, replication: 1 };
  const to = await start(2, { name: 'default', ...present }, { ...accounts, ...present });
  await follow(to, await run(to, 'restore', directory));
  const [before, after] = [await bucketsOf(from), await bucketsOf(to)];
  expect(after).toEqual({
    default: before['default'],
    accounts: { ...before['accounts'], replication: 1 },
    'accounts-2': { ...before['accounts'], name: 'accounts-2' },
  });
});

test('the advice works in a cluster with regions', async () => {
  const spread = { copies: { eu: 1, us: 1 } };
  const local = { read_level: 'local-quorum', write_level: 'local-quorum' };
  const from = await start(
    { eu: 1, us: 1 },
    { name: 'default', ...spread, ...local },
    { ...accounts, ...spread, leader_region: 'us', ttl_ms: 60_000 },
  );
  const directory = await backUp(from);
  const one = { copies: { eu: 1 } };
  const to = await start(
    { eu: 1, us: 1 },
    { name: 'default', ...one },
    { ...accounts, ...one },
    { ...accounts, name: 'locks', ...one },
  );
  await follow(to, await run(to, 'restore', directory));
  expect(await bucketsOf(to)).toMatchObject({ default: { ...spread }, accounts: { ttlMs: 60_000 } });
  await run(await start(1), 'restore', directory);
});

test.each([
  ['linearizable', 'siblings'],
  ['siblings', 'linearizable'],
])('the advice for restoring a %s bucket into a %s bucket works', async (saved, present) => {
  const name = 'n'.repeat(64);
  const from = await start(1, { name: 'default' }, { name, conflict_policy: saved });
  await run(from, 'put', 'ann', '50', '--bucket', name);
  const to = await start(1, { name: 'default' }, { name, conflict_policy: present });
  await follow(to, await runCommandLine(to.address, ['restore', await backUp(from)]));
  for (const bucket of [name, `${name.slice(0, 60)}-old`])
    expect((await run(to, 'get', 'ann', '--bucket', bucket)).out).toBe('50');
});

test('the advice for a wrong path and for an unfinished backup works', async () => {
  const node = await start(1);
  await run(node, 'put', 'ann', '50');
  const directory = await backUp(node);
  const manifest = join(directory, 'backup.json');
  const advice = async (...args: string[]): Promise<string> =>
    follow(node, await runCommandLine(node.address, args));
  // A check must not turn into a restore.
  expect(await advice('restore', manifest, '--check')).toContain('the backup is valid');
  expect(await advice('import', directory)).toContain('default: 1 record');
  await run(node, 'bucket', 'create', 'copy');
  const file = join(directory, 'default-00001.jsonl.gz');
  const unfinished = { name: 'default', files: [], resumeToken: '', isDone: false };
  const saved: object = JSON.parse(readFileSync(manifest, 'utf8'));
  writeFileSync(manifest, JSON.stringify({ ...saved, finished: null, buckets: [unfinished] }));
  await advice('restore', directory);
  await run(node, 'restore', directory, '--check');
  await advice('restore', file, '--bucket', 'default', '--into', 'copy');
  expect((await run(node, 'get', 'ann', '--bucket', 'copy')).out).toBe('50');
});

test('the advice for quotas and tokens works', async () => {
  const from = await start(1);
  await run(from, 'access', 'identity', 'root', '--role', 'admin');
  await run(from, 'access', 'quota', 'default', '--stored-bytes', '5000', '--bytes-per-second', '9000');
  const directory = await backUp(from);
  const policyOf = async (node: LocalNode): Promise<string> => (await run(node, 'access', '--json')).out;

  const inUse = await start(1);
  await run(inUse, 'access', 'identity', 'other', '--role', 'admin');
  await follow(inUse, await run(inUse, 'restore', directory));
  expect(await policyOf(inUse)).toContain('9000');
  expect(await policyOf(inUse)).not.toContain('"root"');

  const empty = await start(1);
  const { err } = await run(empty, 'restore', directory);
  const [, create = ''] = /"kindred (token .*?)"/.exec(err) ?? [];
  await run(empty, ...create.replace('IDENTITY', 'root').split(' '));
});

test('only an unproven bucket that has had a transaction needs --allow-unproven, whichever node holds its keys', async () => {
  const buckets = ['accounts', 'plain'].map((name) => ({ ...accounts, name, replication: 1 }));
  const cluster = await startLocalNodes(2, { buckets: [{ name: 'default' }, ...buckets] });
  onTestFinished(() => cluster.stop());
  const first = cluster.node('n1');
  // The names of these key groups look like those of status records.
  for (const { name } of buckets) await run(first, 'put', 'ann', '1', '--bucket', name, '--group', 'de');
  const put = { key: { bucket: 'accounts', key: Buffer.from('bob') }, value: { data: Buffer.from('1') } };
  await first.clients.keyValue.transact({ mutations: [{ op: { $case: 'put', value: put } }] });
  for (const node of cluster.nodes) {
    const directory = newDirectory();
    const restores = [
      ['restore', directory, '--check'],
      ['restore', directory, '--merge'],
    ];
    for (const args of [['backup', directory], ...restores])
      expect((await run(node, ...args)).err).not.toContain('transaction');
    // The same backup, as it would be without a proof.
    const manifest = join(directory, 'backup.json');
    const proven = readFileSync(manifest, 'utf8');
    expect(proven).not.toContain('"hadTransactions": true');
    const unproven = proven.replace('"isWhole"', '"hadTransactions"');
    writeFileSync(manifest, unproven.replace('"isWhole": true', '"hadTransactions": false'));
    expect((await runCommandLine(node.address, ['restore', directory, '--merge'])).code).toBe(2);
    for (const args of [...restores.map((one) => [...one, '--allow-unproven']), ['export', 'accounts']]) {
      const { err } = await run(node, ...args);
      expect(err.match(/^.*has had transactions/gm)).toEqual(['bucket accounts has had transactions']);
    }
    const { notes } = (await run(node, 'restore', directory, '--check', '--json')).json();
    expect(notes).toEqual([expect.stringContaining('may hold part of one')]);
    expect((await run(node, 'restore', directory, '--check', '--bucket', 'plain')).err).toBe('');
    expect((await run(node, 'export', 'plain')).err).not.toContain('transaction');
  }
});
