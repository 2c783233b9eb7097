/** An operator names, adds, changes and removes regions on in-process nodes, using only the command line. */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { parseConfig } from '../../src/config/parse-config.ts';
import { bucketNameOf } from '../../src/core/layout/record-key.ts';
import { type LocalNode, type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { until } from '../support/clusters/real-cluster.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';

const buckets = [{ name: 'carts' }, { name: 'locks', conflict_policy: 'linearizable' }, { name: 'patients' }];
const keys = buckets.flatMap(({ name: bucket }) =>
  Array.from({ length: 20 }, (_, index) => ({ bucket, key: Buffer.from(`key-${index}`) })),
);

async function start(count: number, settings: Readonly<Record<string, unknown>>): Promise<LocalNodes> {
  const cluster = await startLocalNodes(count, { timeouts: { request_ms: 10_000 }, ...settings });
  onTestFinished(() => cluster.stop());
  return cluster;
}

/** Runs a command that must succeed, and returns its output. */
async function kindred({ address }: LocalNode, line: string): Promise<string> {
  const { code, out, err } = await runCommandLine(address, line.split(' '));
  expect(code, `${line}: ${err}`).toBe(0);
  return out;
}

/** Runs a command that must fail, and returns its error output as one line. */
async function rejection({ address }: LocalNode, line: string): Promise<string> {
  const { code, err } = await runCommandLine(address, line.split(' '));
  expect(code, line).not.toBe(0);
  return err.replace(/\s+/g, ' ');
}

/** Plans a change, applies it and waits for its end. Returns the text of the plan. */
async function change(node: LocalNode, options: string): Promise<string> {
  const text = await kindred(node, `cluster plan ${options}`);
  await kindred(node, `cluster apply ${/^plan (\w+)/.exec(text)?.[1]} --watch`);
  return text;
}

/** Starts nodes in a region, and returns once `member` lists them as waiting. They resolve when they have been added. */
async function waiting(
  cluster: LocalNodes,
  member: LocalNode,
  region: string,
  ids: readonly string[],
): Promise<readonly Promise<LocalNode>[]> {
  const joining = ids.map((id) => cluster.join(id, region));
  await until(async () => {
    const { status } = await member.clients.cluster.getClusterStatus({});
    return ids.every((id) => status?.members.some((each) => each.id === id && each.region === region));
  });
  return joining;
}

async function fill({ clients }: LocalNode): Promise<void> {
  const keyValue = retryingClient(clients);
  await Promise.all(keys.map((key) => keyValue.put({ key, value: { data: key.key } })));
}

async function expectAllKeys({ clients }: LocalNode): Promise<void> {
  const keyValue = retryingClient(clients);
  for (const key of keys) {
    expect((await keyValue.get({ key })).versions).toMatchObject([{ body: { value: { data: key.key } } }]);
  }
}

/** Counts the records of each bucket on the nodes' disks. */
async function stored(nodes: readonly LocalNode[]): Promise<Readonly<Record<string, number>>> {
  const counts: Record<string, number> = {};
  for (const { engine } of nodes) {
    for await (const [key] of engine.entries({ from: Uint8Array.of(1), to: Uint8Array.of(2) })) {
      const bucket = bucketNameOf(key.subarray(3));
      counts[bucket] = (counts[bucket] ?? 0) + 1;
    }
  }
  return counts;
}

test('a cluster names its region, adds another, moves buckets between them and removes the first', {
  tags: 'slow',
}, async () => {
  const cluster = await start(3, { buckets });
  const eu = [...cluster.nodes];
  const n1 = eu[0] as LocalNode;
  await fill(n1);
  const joining = await waiting(cluster, n1, 'us', ['u1', 'u2']);
  expect(await rejection(n1, 'cluster plan --add u1,u2')).toContain('name its region first');
  expect(await change(n1, '--name-region eu')).toContain('moves 0 of');
  await expectAllKeys(n1);

  const add = '--add u1,u2 --copies *:eu=3,us=2 --copies patients:eu=3';
  expect(await rejection(n1, `cluster plan ${add}`)).toContain(
    'choose the default level of buckets carts, default',
  );
  const plan = await change(n1, `${add} --level local-quorum`);
  expect(plan).toContain('bucket carts: changing the copies from eu=3 to eu=3,us=2');
  expect(plan).toMatch(
    /If eu is lost \(too few voters.*\n {2}carts, default, locks: only each-quorum.*\n {2}patients: all keys are lost/,
  );
  const us = await Promise.all(joining);
  const u1 = us[0] as LocalNode;
  expect(await stored(us)).toEqual({ carts: 40, locks: 40 });
  await expectAllKeys(u1);
  expect(await kindred(u1, 'cluster status')).toMatch(
    /u2 +member +\S+ +us .*If us is lost:\n {2}patients: unaffected/s,
  );

  await kindred(u1, 'bucket update carts --copies us=2 --watch');
  await kindred(u1, 'bucket update locks --leader-region us --watch');
  expect(await stored(eu)).toEqual({ locks: 60, patients: 60 });
  expect(await u1.clients.buckets.getBucket({ name: 'locks' })).toMatchObject({
    bucket: { replication: 5, copies: { eu: 3, us: 2 }, leaderRegion: 'us' },
  });
  await expectAllKeys(n1);

  expect(await rejection(u1, 'cluster plan --remove-region eu')).toContain(
    'patients would have no copies left',
  );
  const remove = '--remove-region eu --copies patients:us=2';
  expect(await rejection(u1, `cluster plan ${remove} --lost --confirm local`)).toContain('n1 is up');
  await change(u1, remove);
  await Promise.all(eu.map(({ node }) => node.removed));
  expect([await stored(eu), await stored(us)]).toEqual([{}, { carts: 40, locks: 40, patients: 40 }]);
  await expectAllKeys(u1);
});

test('new buckets follow the default bucket, and the exported configuration and a backup keep their copies', {
  tags: 'slow',
}, async () => {
  const cluster = await start(1, {});
  const n1 = cluster.nodes[0] as LocalNode;
  await change(n1, '--name-region us');
  const joining = await waiting(cluster, n1, 'eu', ['e1']);
  await change(n1, '--add e1');
  await Promise.all(joining);
  expect(await rejection(n1, 'bucket update default --copies eu=1,us=1')).toContain(
    'choose the default level',
  );
  await kindred(n1, 'bucket update default --copies eu=1,us=1 --level local-quorum --watch');
  await kindred(n1, 'bucket create carts');
  await kindred(n1, 'bucket create locks --set conflict_policy=linearizable');
  await kindred(n1, 'bucket create patients --replication 1');
  expect(await rejection(n1, 'bucket create far --copies ap=1')).toContain('the regions are eu, us');
  expect(await rejection(n1, 'bucket update carts --replication 1')).toContain('copies add up to 2');
  expect(await rejection(n1, 'bucket update carts --leader-region eu')).toContain(
    'only linearizable buckets have leaders',
  );
  const listed = JSON.parse(await kindred(n1, 'buckets --json'));
  expect(listed.buckets).toMatchObject([
    { name: 'carts', copies: { eu: 1, us: 1 }, read: 'local-quorum', write: 'local-quorum' },
    { name: 'default' },
    { name: 'locks', copies: { eu: 1, us: 1 }, leaderRegion: 'us' },
    { name: 'patients', replication: 1, copies: { us: 1 }, read: 'quorum' },
  ]);
  const text = `${await kindred(n1, 'cluster export')}node: e1\n`;
  expect(text).not.toContain('owner_class');
  expect(parseConfig({ file: { name: 'export', text } }).config.buckets[2]).toMatchObject({
    leaderRegion: 'us',
  });

  await fill(n1);
  const directory = await mkdtemp(join(tmpdir(), 'kindred-regions-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  await kindred(n1, `backup ${directory}`);
  await kindred(n1, `restore ${directory} --bucket locks --into again`);
  expect(await n1.clients.buckets.getBucket({ name: 'again' })).toMatchObject({
    bucket: { copies: { eu: 1, us: 1 }, leaderRegion: 'us' },
  });
  for (const region of [undefined, 'ap']) {
    const other = (await start(1, {})).nodes[0] as LocalNode;
    if (region !== undefined) await change(other, `--name-region ${region}`);
    const { notes } = JSON.parse(await kindred(other, `restore ${directory} --json`));
    expect(notes.join()).toContain('bucket carts had the copies eu=1,us=1');
    await expectAllKeys(other);
  }
});
