/**
 * Real processes: a node whose log has lost acknowledged writes gets them from its peers, or refuses to start until it is salvaged.
 *
 * @module-tag slow
 */

import { execFile } from 'node:child_process';
import { readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { SERVER_EXIT } from '../../src/toolkit/exit-code.ts';
import { root } from '../../tools/command.ts';
import { checkoutOfRelease, previousCommit } from '../../tools/releases.ts';
import { quickFlags, RealCluster, type RealNode } from '../support/clusters/real-cluster.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';

const buckets = [{ name: 'default' }, { name: 'locks', conflict_policy: 'linearizable' }];
const keys = Array.from({ length: 40 }, (_, at) => ({
  bucket: at % 2 === 0 ? 'default' : 'locks',
  key: Buffer.from(`order-${at}.`),
}));
const at = (value: ConsistencyLevel) => ({ strength: { $case: 'consistency', value } }) as const;

test('a node with peers rolls its log back, takes a new replica ID and rebuilds', async () => {
  await using cluster = await RealCluster.start({ flags: quickFlags, buckets });
  const node = cluster.node(0);
  await writeAndCorrupt(node);
  node.start();
  await cluster.ready();
  expect(node.log).toMatch(/may lack acknowledged writes.*corrupt-logs.*took a new replica ID/s);
  await expect
    .poll(async () => (await fetch(`${node.httpOrigin}/readyz?strict`)).text(), { timeout: 60_000 })
    .toMatch(/^ready/);
  await cluster.node(1).kill('SIGKILL');
  expect(await missingKeys(node)).toEqual([]);
});

test('a node with the only replica of a bucket refuses to start, and its salvage leaves the rest to its peers', async () => {
  await using cluster = await RealCluster.start({
    flags: quickFlags,
    buckets: [...buckets, { name: 'scratch', replication: 1 }],
  });
  const node = cluster.node(0);
  const own = keys.map((key) => ({ ...key, bucket: 'scratch' }));
  for (const key of own) await retryingClient(node).put({ key, value: { data: Buffer.from('draft') } });
  await writeAndCorrupt(node);
  await expectRefusal(node);

  const into = join(cluster.directory, 'salvaged');
  expect((await salvage(node.data, into)).stdout).toMatch(/Records left out .*: 40\..*every copied record/s);
  await replaceData(node, into);
  expect(await missingKeys(node, [...own, ...keys])).toEqual([]);
});

test('the salvage of the last surviving replica rebuilds its empty peers', async () => {
  await using cluster = await RealCluster.start({ flags: quickFlags, buckets });
  const [node, ...peers] = [cluster.node(0), cluster.node(1), cluster.node(2)];
  await writeAndCorrupt(node);
  for (const peer of peers) await peer.kill('SIGKILL');
  const into = join(cluster.directory, 'salvaged');
  await salvage(node.data, into, '--keep-stale');
  rmSync(node.data, { recursive: true });
  renameSync(into, node.data);
  node.start();
  for (const peer of peers) {
    rmSync(peer.data, { recursive: true });
    peer.start();
  }
  const plain = keys.filter(({ bucket }) => bucket === 'default');
  await expect.poll(() => missingKeys(cluster.node(1), plain), { timeout: 60_000 }).toEqual([]);
});

test('a single node refuses to start, and its salvaged copy serves the writes', async () => {
  await using cluster = await RealCluster.start({ nodes: 1, flags: quickFlags, buckets });
  const node = cluster.node(0);
  const into = join(cluster.directory, 'salvaged');
  await expect(salvage(node.data, into)).rejects.toMatchObject({
    code: SERVER_EXIT.storage,
    stderr: expect.stringContaining('is in use'),
  });
  await writeAndCorrupt(node);
  await expectRefusal(node);

  expect((await salvage(node.data, into)).stdout).toMatch(/^unreadable: the log.*Unreadable parts: 1/s);
  await expect(salvage(node.data, into)).rejects.toMatchObject({ code: SERVER_EXIT.usage });
  await replaceData(node, into);
  expect(await missingKeys(node)).toEqual([]);
  for (const key of keys) await retryingClient(node).put({ key, value: { data: Buffer.from('shipped') } });
  expect(await missingKeys(node)).toEqual([]);
});

test('0.8.0 opens a store that this release has crashed with, and a salvaged one', async () => {
  const previous = await checkoutOfRelease(previousCommit);
  await using cluster = await RealCluster.start({ checkout: previous, flags: quickFlags, buckets });
  const node = cluster.node(0);
  for (const checkout of [root, previous, root]) {
    await node.kill('SIGKILL');
    node.runsFrom(checkout);
    node.start();
    await cluster.ready();
    expect(node.log).not.toContain('new replica ID');
    await writeKeys(node);
  }
  await node.kill('SIGKILL');
  const into = join(cluster.directory, 'salvaged');
  await salvage(node.data, into);
  node.runsFrom(previous);
  await replaceData(node, into);
  expect(await missingKeys(node)).toEqual([]);
});

async function writeKeys(node: RealNode): Promise<void> {
  for (const key of keys) {
    const options = key.bucket === 'default' ? at(ConsistencyLevel.CONSISTENCY_LEVEL_ALL) : {};
    await retryingClient(node).put({ key, value: { data: Buffer.from('paid') }, options });
  }
}

/** Flips a bit in the first entry of RocksDB's log. That entry belongs to the restart, so all the keys follow it. */
async function writeAndCorrupt(node: RealNode): Promise<void> {
  await node.kill('SIGTERM');
  node.start();
  await node.ready();
  await writeKeys(node);
  await node.kill('SIGKILL');
  const folder = join(node.data, 'rocksdb');
  const file = join(
    folder,
    readdirSync(folder)
      .filter((name) => name.endsWith('.log'))
      .sort()
      .at(-1) as string,
  );
  const contents = readFileSync(file);
  contents.writeUInt8(contents.readUInt8(20) ^ 4, 20);
  writeFileSync(file, contents);
}

async function expectRefusal(node: RealNode): Promise<void> {
  node.start();
  expect([await node.exited, node.log]).toEqual([
    SERVER_EXIT.storage,
    expect.stringContaining('--salvage-into'),
  ]);
}

function salvage(
  path: string,
  into: string,
  ...flags: readonly string[]
): Promise<{ readonly stdout: string }> {
  const words = [join(root, 'src/main.ts'), 'server', '--data', path, '--salvage-into', into, ...flags];
  return promisify(execFile)(process.execPath, words);
}

async function replaceData(node: RealNode, path: string): Promise<void> {
  renameSync(node.data, `${node.data}.corrupt`);
  renameSync(path, node.data);
  node.start();
  await node.ready();
}

async function missingKeys(node: RealNode, wanted = keys): Promise<readonly string[]> {
  const missing: string[] = [];
  for (const key of wanted)
    if ((await retryingClient(node).get({ key })).versions.length === 0) missing.push(`${key.key}`);
  return missing;
}
