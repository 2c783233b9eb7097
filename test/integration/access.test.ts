/** Access control on a running cluster: configured through the CLI, enforced by every node, and changed while clients work. */

import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { Client } from '../../clients/typescript/src/index.ts';
import { type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { type CommandResult, runCommandLine } from '../support/fakes/scripted-node.ts';
import { send } from '../support/http/http-client.ts';

/** Each key has one replica, so most writes are forwarded to another node. */
const buckets = [{ name: 'default', replication: 1 }];

async function start(count: number, settings: object = {}): Promise<LocalNodes> {
  const cluster = await startLocalNodes(count, { buckets, ...settings });
  onTestFinished(() => cluster.stop());
  return cluster;
}

type Run = (line: string, token?: string, node?: number) => Promise<CommandResult>;

/** Runs `kindred` against the given node, or the first node by default. */
const runnerOf =
  ({ nodes }: LocalNodes): Run =>
  (line, token, node = 0) =>
    runCommandLine(nodes[node]?.address ?? '', line.split(' '), {
      environment: token === undefined ? {} : { KINDRED_TOKEN: token },
    });

/** Creates an identity, and returns its token. */
async function createIdentity(run: Run, name: string, role: string, token?: string): Promise<string> {
  expect(await run(`access identity ${name} --role ${role}`, token)).toMatchObject({ code: 0, err: '' });
  const { out, code } = await run(`token create ${name}`, token);
  expect(code).toBe(0);
  return out.trim();
}

test('moves a cluster from open to enforced access, and rejects changes that would lock out the caller', async () => {
  const cluster = await start(3);
  const run = runnerOf(cluster);
  const ops = await createIdentity(run, 'ops', 'admin');
  expect((await run('access role carts --allow read,write:default/cart-')).code).toBe(0);
  const app = await createIdentity(run, 'app', 'carts');

  expect((await run('access mode report')).code).toBe(0);
  expect((await run('put cart-1 milk')).code).toBe(0);
  const metrics = await cluster.nodes[0]?.node.metrics.text();
  expect(metrics).toContain('kindred_access_refused_total{identity="",outcome="reported"} ');

  const careless = await run('access mode enforce', app);
  expect(careless).toMatchObject({
    code: 1,
    err: expect.stringContaining('would lock you out of changing permissions'),
  });
  expect((await run('access mode enforce', ops)).code).toBe(0);

  for (const node of [0, 1, 2]) {
    for (const key of ['cart-1', 'cart-2', 'cart-3', 'cart-4'])
      expect(await run(`put ${key} milk`, app, node)).toMatchObject({ code: 0, err: '' });
    expect((await run('get cart-1', app, node)).out).toBe('milk');
    const stranger = await run('get cart-1', undefined, node);
    expect(stranger).toMatchObject({ code: 1, err: expect.stringContaining('UNAUTHENTICATED') });
    const denied = await run('put order-1 milk --json', app, node);
    expect(denied.json()).toMatchObject({
      error: { code: 'PERMISSION_DENIED', outcome: 'not-applied', field: 'write:default' },
    });
    expect((await run('delete cart-1', app, node)).err).toContain('app lacks the permission delete:default');
    // The error must not reveal whether the bucket exists.
    expect((await run('get cart-1 --bucket nosuch', app, node)).err).toContain('read:nosuch');
  }
  expect((await run('access whoami', app)).out).toBe('app: carts\npermissions are enforced\n');
  expect((await run('access whoami', `${app}x`)).code).toBe(1);
  expect((await run('access whoami')).code).toBe(0);
  expect((await run('access', ops)).out).toMatch(/^carts +read,write:default\/cart-$/m);
  expect((await run('token list', ops)).out).toMatch(/^[0-9a-f]{12} +app .* never$/m);
  expect((await run('status', ops)).out).toContain('n3');

  expect((await run('update visits --count 1', ops)).code).toBe(0);

  const [, id] = ops.split('_');
  expect((await run(`token revoke ${id}`, ops)).err).toContain('would lock you out of changing permissions');
  const next = (await run('token create ops --ttl 1h', ops)).out.trim();
  expect((await run(`token revoke ${id}`, next)).code).toBe(0);
  expect((await run('access', ops, 2)).err).toContain('it was revoked');
});

test('authorizes each operation of a pipeline, and lets the client renew its token', async () => {
  const cluster = await start(1);
  const run = runnerOf(cluster);
  const address = cluster.nodes[0]?.address ?? '';
  const ops = await createIdentity(run, 'ops', 'admin');
  let token = await createIdentity(run, 'app', 'admin');
  const client = new Client([address], { token: () => token });
  onTestFinished(() => client.close());
  const pipeline = client.pipeline();
  await pipeline.put('', 'k', 'open');
  expect((await run('access mode enforce', ops)).code).toBe(0);
  await pipeline.put('', 'k', 'enforced');

  // When the token changes, the client replaces the stream that it opened with the old token.
  const old = token;
  token = (await run('token create app', ops)).out.trim();
  await run(`token revoke ${old.split('_')[1]}`, ops);
  await pipeline.put('', 'k', 'renewed');
  expect((await run('get k', ops)).out).toBe('renewed');
  await run('access identity app --clear-roles', ops);
  await expect(pipeline.get('', 'k')).rejects.toMatchObject({ code: 'PERMISSION_DENIED', attempts: 1 });
  await pipeline.close();
});

test('a revocation never reports success for a token that still works', async () => {
  const run = runnerOf(await start(1));
  const token = await createIdentity(run, 'ops', 'admin');
  const [, id] = token.split('_');
  for (const [line, missing] of [
    ['token revoke 000000000000', 'token 000000000000'],
    ['access identity osp --delete', 'identity osp'],
    ['access role reeder --delete', 'role reeder'],
  ] as const)
    expect(await run(line)).toMatchObject({
      code: 0,
      out: `there is no ${missing}\n`,
      err: expect.stringContaining('or is misspelled'),
    });
  expect(await run('token revoke ops')).toMatchObject({
    code: 1,
    err: expect.stringContaining('must be a token ID'),
  });
  expect((await run('access whoami', token)).code).toBe(0);

  expect(await run(`token revoke ${token}`)).toMatchObject({
    code: 0,
    out: `revoked token ${id}\n`,
    err: '',
  });
  expect((await run('access whoami', token)).code).toBe(1);
  expect(await run('access identity ops --delete')).toMatchObject({ out: 'deleted identity ops\n', err: '' });
});

test('a listing over HTTP makes progress although a page exceeds the byte quota', async () => {
  const cluster = await start(1, { http: { api: true } });
  const port = cluster.nodes[0]?.node.addresses.http as number;
  const keys = '/v1/buckets/default/keys';
  for (const key of ['a', 'b'])
    await send(port, `${keys}/${key}?group=g`, { method: 'PUT', body: 'x'.repeat(100_000) });
  expect((await runnerOf(cluster)('access quota default --bytes-per-second 100')).code).toBe(0);
  const page = await send(port, `${keys}?group=g&values=true`);
  expect(page).toMatchObject({ status: 200, json: { keys: [{ key: 'a' }], resume: expect.any(String) } });
  expect((await send(port, `${keys}?group=g&values=true&resume=${page.json.resume}`)).status).toBe(429);
});

test('the audit log records identities and actions, but no values', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'kindred-audit-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'audit.jsonl');
  const cluster = await start(1, { access: { audit_log: path, audit_writes: true } });
  const run = runnerOf(cluster);
  const ops = await createIdentity(run, 'ops', 'admin');
  expect((await run('access mode enforce', ops)).code).toBe(0);
  await run('access quota default --operations-per-second 1000', ops);
  await run('put greeting secret', ops);
  await run('get greeting', ops);
  await run('get greeting');
  const text = readFileSync(path, 'utf8');
  expect(text).not.toContain('secret');
  expect(text).not.toContain(ops.slice(-43));
  const lines = text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  expect(lines.map(({ event, method, identity }) => [event, method ?? '', identity].join(' '))).toEqual([
    'administration GetAccess ',
    'administration ChangeAccess ',
    'administration ChangeAccess ',
    'administration ChangeAccess ops',
    'administration GetAccess ops',
    'administration ChangeAccess ops',
    'write Put ops',
    'refused  ',
  ]);
  expect(lines[2].request.changes[0].change.value).toMatchObject({ identity: 'ops', id: ops.split('_')[1] });
  expect(lines[6]).toMatchObject({ bucket: 'default', key: 'greeting', code: 'OK' });
  const metrics = await cluster.nodes[0]?.node.metrics.text();
  expect(metrics).toContain('kindred_identity_operations_total{identity="ops"} 2');
});

test('a full bucket rejects only writes that would make it larger', { tags: 'gate' }, async () => {
  const settings = { buckets: [{ name: 'default' }, { name: 'agreed', conflict_policy: 'linearizable' }] };
  const cluster = await start(3, settings);
  const run = runnerOf(cluster);
  const value = 'x'.repeat(1_000);
  const metrics = async (): Promise<string> => (await cluster.nodes[0]?.node.metrics.text()) ?? '';
  for (const bucket of ['default', 'agreed']) {
    const in_ = `--bucket ${bucket}`;
    // This key is written before the quota is set.
    expect((await run(`put old ${value} ${in_}`)).code).toBe(0);
    expect((await run(`access quota ${bucket} --stored-bytes 5000`)).code).toBe(0);
    const stored = new RegExp(`kindred_bucket_stored_bytes\\{bucket="${bucket}"\\} 1\\d\\d\\d\\n`);
    await expect.poll(metrics).toMatch(stored);
    expect(await metrics()).toContain(`kindred_bucket_stored_bytes_max{bucket="${bucket}"} 5000`);
    expect((await run(`update visits --count 1 ${in_}`)).code).toBe(0);
    for (const key of ['a', 'b', 'c', 'd'])
      expect(await run(`put ${key} ${value} ${in_}`)).toMatchObject({ code: 0 });
    let count = 0;
    const putNew = (node: number): Promise<CommandResult> =>
      run(`put new-${count++} ${value} ${in_} --json`, undefined, node);
    for (const node of [0, 1, 2]) {
      await expect.poll(async () => (await putNew(node)).code).toBe(1);
      const rejected = await putNew(node);
      expect(rejected.json()).toMatchObject({
        error: { code: 'RESOURCE_EXHAUSTED', reason: 'TOO_LARGE', outcome: 'not-applied' },
      });
      expect(rejected.out).toContain(`kindred access quota ${bucket}`);
      expect((await run(`update tags --add ${node} ${in_}`, undefined, node)).code).not.toBe(0);
      for (const line of [`put old ${value}`, 'update visits --count 1', 'touch a --ttl 1h'])
        expect(await run(`${line} ${in_}`, undefined, node)).toMatchObject({ code: 0, err: '' });
    }
    for (const key of ['a', 'b', 'c', 'd'])
      expect(await run(`delete ${key} ${in_}`)).toMatchObject({ code: 0, err: '' });
    await expect.poll(async () => (await putNew(0)).code).toBe(0);
  }
  expect((await run('access')).out).toMatch(/^default +5000 bytes stored$/m);
  expect((await run('access quota default --stored-bytes 0')).out).toContain('has no quota');
  expect(await metrics()).not.toContain('stored_bytes{bucket="default"}');
});

test('`trust_loopback` lets a local caller administer the cluster without a token', async () => {
  const cluster = await start(1, { access: { trust_loopback: true } });
  const run = runnerOf(cluster);
  expect((await run('access mode enforce')).code).toBe(0);
  expect((await run('access')).code).toBe(0);
});

test('an access command changes only the settings that it names', async () => {
  const run = runnerOf(await start(1));
  const after = async (line: string): Promise<unknown> => {
    expect((await run(`access ${line}`)).code).toBe(0);
    return (await run('access --json')).json();
  };
  const quota = { operationsPerSecond: 500, bytesPerSecond: 9 };
  await run('access identity shop --role admin --certificate shop.example --bytes-per-second 9');
  expect(await after('identity shop --operations-per-second 500')).toMatchObject({
    identities: [{ roles: ['admin'], certificates: ['shop.example'], quota }],
  });
  expect(await after('identity shop --clear-roles')).toMatchObject({
    identities: [{ roles: [], certificates: ['shop.example'], quota }],
  });
  expect(await after('identity shop --role admin --clear-certificates --bytes-per-second 0')).toMatchObject({
    identities: [{ roles: ['admin'], certificates: [], quota: { ...quota, bytesPerSecond: 0 } }],
  });
  await run('access identity shop --subject ann --subject bob');
  expect(await run('access identity shop')).toMatchObject({
    code: 2,
    err: expect.stringContaining('--clear-roles or --delete'),
  });
  expect(await after('identity shop --certificate shop.example')).toMatchObject({
    identities: [{ roles: ['admin'], certificates: ['shop.example'], subjects: ['ann', 'bob'] }],
  });
  expect((await run('access identity shop --clear-subjects')).err).toContain(
    'no longer has subject ann, subject bob',
  );

  await run('access quota default --stored-bytes 5000 --bytes-per-second 9');
  expect((await run('access quota default')).code).toBe(2);
  expect(await after('quota default --operations-per-second 500')).toMatchObject({
    bucketQuotas: [{ quota, storedBytes: 5_000 }],
  });
  expect(await after('quota default --stored-bytes 0')).toMatchObject({
    bucketQuotas: [{ quota, storedBytes: 0 }],
  });

  expect(await run('access role carts --allow read:default --allow inspect:*')).toMatchObject({
    code: 0,
    err: '',
  });
  const { code, err } = await run('access role carts --allow read:default/cart-* --allow read:nosuch');
  expect([code, ...err.trim().split('\n')]).toEqual([
    0,
    'warning: role carts no longer has read:default, inspect:*',
    expect.stringMatching(/not a wildcard.* --allow read:default\/cart-$/),
    expect.stringContaining('bucket nosuch does not exist'),
  ]);
});

test('a bucket that is full of expired values accepts writes again', { tags: 'gate' }, async () => {
  const cluster = await start(1);
  const run = runnerOf(cluster);
  await run(`put large ${'x'.repeat(6_000)}`);
  await run('access quota default --stored-bytes 5000');
  await expect
    .poll(() => cluster.nodes[0]?.node.metrics.text())
    .toMatch(/stored_bytes\{bucket="default"\} 6\d{3}\n/);
  expect((await run('put small x')).code).toBe(1);
  expect((await run('touch large --ttl 500ms')).code).toBe(0);
  await expect.poll(async () => (await run('put small x')).code).toBe(0);
});
