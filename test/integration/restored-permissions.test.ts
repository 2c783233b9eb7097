// @module-tag gate

/** A restore carries its source's permissions into another cluster before any data, or it stops. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { ClusterClient } from '../../src/toolkit/client/client.ts';
import { type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { type CommandResult, runCommandLine } from '../support/fakes/scripted-node.ts';

const directory = mkdtempSync(join(tmpdir(), 'kindred-permissions-'));
const [withRules, withoutRules] = [join(directory, 'with-rules'), join(directory, 'without-rules')];
let source: LocalNodes;
let ops: string;

function run(cluster: LocalNodes, line: string): Promise<CommandResult> {
  return runCommandLine(cluster.node('n1').address, line.split(' '));
}

async function succeed(cluster: LocalNodes, line: string): Promise<string> {
  const { code, out, err } = await run(cluster, line);
  expect(code, `${line}: ${err}`).toBe(0);
  return out.trim();
}

async function newIdentity(cluster: LocalNodes, name: string, role: string): Promise<string> {
  await succeed(cluster, `access identity ${name} --role ${role}`);
  return `--token ${await succeed(cluster, `token create ${name}`)}`;
}

async function newCluster(): Promise<LocalNodes> {
  const cluster = await startLocalNodes(1, { cluster: { partitions: 8 } });
  onTestFinished(() => cluster.stop());
  return cluster;
}

beforeAll(async () => {
  source = await startLocalNodes(1, { cluster: { partitions: 8 } });
  await succeed(source, 'put secret 42');
  await succeed(source, 'access role reader --allow read,inspect:*');
  await succeed(source, 'access quota default --stored-bytes 5000');
  const reader = await newIdentity(source, 'shop', 'reader');
  ops = await newIdentity(source, 'ops', 'admin');
  await succeed(source, `access mode enforce ${ops}`);
  await succeed(source, `backup ${withRules} ${ops}`);
  await succeed(source, `backup ${withoutRules} ${reader}`);
});

afterAll(async () => {
  await source?.stop();
  rmSync(directory, { recursive: true });
});

test.for([withRules, withoutRules])('a new cluster is closed to strangers: backup %#', async (backup) => {
  const target = await newCluster();
  const { code, err } = await run(target, `restore ${backup}`);
  expect([code, (await run(target, 'get secret')).code]).toEqual([2, 4]);
  const [identity, token] = [...err.matchAll(/kindred ([^)\n]*)/g)].map(([, line]) => line);
  await succeed(target, `${identity}`);
  const restorer = `--token ${await succeed(target, `${token}`)}`;
  for (const _ of ['first', 'second']) await succeed(target, `restore ${backup} ${restorer}`);
  expect((await run(target, 'get secret')).err).toContain('authentication is required');
  expect(await succeed(target, `get secret ${restorer}`)).toBe('42');
  const policy = await succeed(target, `access --json ${restorer}`);
  for (const saved of ['"shop"', '"reader"', '5000'])
    expect(policy.includes(saved)).toBe(backup === withRules);
});

test.for([
  ['anonymous', 'admin'],
  ['shop', 'admin'],
  ['guest', 'everything'],
] as const)('a cluster in which %s has the role %s needs --keep-permissions', async ([name, role]) => {
  const target = await newCluster();
  await succeed(target, 'access role everything --allow all:*');
  await succeed(target, `access identity ${name} --role ${role}`);
  if (role === 'admin') await succeed(target, 'access role everything --delete');
  const admin = await newIdentity(target, 'root', 'admin');
  const policy = await succeed(target, 'access');
  expect(await run(target, `restore ${withRules} ${admin}`)).toMatchObject({
    code: 2,
    err: expect.stringContaining('--keep-permissions'),
  });
  expect((await run(target, 'get secret')).code).toBe(4);
  await succeed(target, `restore ${withRules} --keep-permissions`);
  expect([await succeed(target, 'get secret'), await succeed(target, 'access')]).toEqual(['42', policy]);
});

test('a repeated restore does not bring back a deleted administrator', async () => {
  const [origin, target] = [await newCluster(), await newCluster()];
  const backup = join(directory, 'only-administrators');
  const alice = await newIdentity(origin, 'alice', 'admin');
  await succeed(origin, 'access identity bob --role admin --certificate bob.example');
  await succeed(origin, `access mode enforce ${alice}`);
  await succeed(origin, `backup ${backup} ${alice}`);
  const restorer = await newIdentity(target, 'restorer', 'admin');
  await succeed(target, `restore ${backup} ${restorer}`);
  await succeed(target, `access identity bob --delete ${restorer}`);
  await succeed(target, `restore ${backup} ${restorer}`);
  expect(await succeed(target, `access ${restorer}`)).not.toContain('bob');
});

test('an identity that is deleted during a restore stays deleted', async () => {
  const target = await newCluster();
  const restorer = await newIdentity(target, 'restorer', 'admin');
  const { read } = ClusterClient.prototype;
  let isWatching = true;
  // The restore reads the policy again after its last record.
  using _ = vi.spyOn(ClusterClient.prototype, 'read').mockImplementation(async function (
    this: ClusterClient,
    ask,
  ) {
    if (isWatching) {
      isWatching = false;
      isWatching = (await run(target, `get secret ${restorer}`)).code !== 0;
      if (!isWatching) await succeed(target, `access identity shop --delete ${restorer}`);
    }
    return await read.call(this, ask);
  });
  await succeed(target, `restore ${withRules} ${restorer}`);
  const policy = await succeed(target, `access --json ${restorer}`);
  expect([policy.includes('"shop"'), policy.includes('5000')]).toEqual([false, true]);
});

test('a restore that is interrupted while it checks its target changes no permissions', async () => {
  const target = await newCluster();
  const restorer = await newIdentity(target, 'restorer', 'admin');
  const policy = await succeed(target, 'access');
  const { read } = ClusterClient.prototype;
  using _ = vi.spyOn(ClusterClient.prototype, 'read').mockImplementationOnce(function (
    this: ClusterClient,
    ask,
  ) {
    process.emit('SIGINT');
    return read.call(this, ask);
  });
  expect((await run(target, `restore ${withRules} ${restorer}`)).code).not.toBe(0);
  expect(await succeed(target, `access ${restorer}`)).toBe(policy);
});

test('the source keeps its newer rules', async () => {
  await succeed(source, `access identity shop --delete ${ops}`);
  await succeed(source, `restore ${withRules} ${ops}`);
  expect(await succeed(source, `access ${ops}`)).not.toContain('shop');
});
