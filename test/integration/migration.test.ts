/**
 * Real processes: a node refuses to migrate when that isn't safe or possible, and its advice works.
 *
 * @module-tag slow
 */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { BlindWrite } from '../../src/gen/kindred/v1/types.ts';
import { SERVER_EXIT } from '../../src/toolkit/exit-code.ts';
import { root } from '../../tools/command.ts';
import { checkoutOfRelease, previousCommit, releaseCommits } from '../../tools/releases.ts';
import { quickFlags, RealCluster, type RealNode } from '../support/clusters/real-cluster.ts';
import { testWithAndWithoutShards } from '../support/clusters/with-shards.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';

const buckets = [{ name: 'default' }, { name: 'locks', conflict_policy: 'linearizable' }];

testWithAndWithoutShards('a stopped cluster of 0.7.0 upgrades with one override', {}, async (shards) => {
  const checkout = await checkoutOfRelease(releaseCommits['0.7.0']);
  await using cluster = await RealCluster.start({ checkout, shards, flags: quickFlags, buckets });
  const read = await writeSample(cluster.node(0));
  const sample = await read();
  const restartAll = async (prepare: (node: RealNode, index: number) => readonly string[]): Promise<void> => {
    await Promise.all(cluster.nodes.map((node) => node.isRunning && node.kill('SIGTERM')));
    for (const [index, node] of cluster.nodes.entries()) {
      node.runsFrom(root);
      node.environment = {};
      node.start(prepare(node, index));
    }
    await cluster.ready();
    expect(await read()).toEqual(sample);
  };

  await expectRefusal(cluster.node(0), '--set storage.offline_upgrade=true');
  await restartAll((node, index) => {
    if (index === 0) return ['--set', 'storage.offline_upgrade=true'];
    node.environment = { KINDRED_STORAGE_OFFLINE_UPGRADE: 'true' };
    return [];
  });
  for (const { log } of cluster.nodes) expect(log).toContain('migrated the data directory');
  await restartAll((_, index) => (index === 0 ? ['--set', 'storage.offline_upgrade=true'] : []));
  expect(cluster.nodes.map(({ log }) => log.includes('remove storage.offline_upgrade'))).toEqual([
    true,
    false,
    false,
  ]);
});

testWithAndWithoutShards(
  'a machine that cannot load RocksDB keeps its LevelDB directory for 0.8.0',
  {},
  async (shards) => {
    const previous = await checkoutOfRelease(previousCommit);
    await using cluster = await RealCluster.plan({ nodes: 1, shards, flags: quickFlags, buckets });
    const node = cluster.node(0);
    const usesRocksDb = () => node.members.map(({ data }) => existsSync(join(data, 'rocksdb')));
    node.environment = failingToLoad('rocksdb-js');
    await expectRefusal(node, 'RocksDB could not be loaded: old glibc. Reinstall');
    await restart(node, previous);
    const read = await writeSample(node);
    const sample = await read();

    await expectRefusal(node, 'The data was not modified: RocksDB could not be loaded');
    expect(usesRocksDb()).not.toContain(true);
    await restart(node, previous);
    expect(await read()).toEqual(sample);

    node.environment = {};
    await restart(node, root, ['--set', 'storage.migrate=false']);
    expect(node.log).toMatch(/reading.*copying.*verifying.*from LevelDB to RocksDB/s);
    expect([usesRocksDb().includes(false), await read()]).toEqual([false, sample]);
    node.environment = failingToLoad('rocksdb-js');
    await expectRefusal(node, 'RocksDB could not be loaded');
  },
);

test('0.8.0 rejects a directory in format 16 that crashed with a front log, and loses none of its writes', async () => {
  await using cluster = await RealCluster.start({ nodes: 1, flags: quickFlags });
  const node = cluster.node(0);
  const [client, key] = [retryingClient(node), { key: Buffer.from('logged') }];
  for (let count = 0; count < 100; count++)
    await client.put({ key, value: { data: Buffer.from(`${count}`) } });
  const { versions } = await client.get({ key });
  await node.kill('SIGKILL');

  await expectRefusal(node, 'has storage format 16', await checkoutOfRelease(previousCommit));
  await restart(node, root);
  expect(await client.get({ key })).toMatchObject({ versions });
});

test('a node that cannot load LMDB says why', async () => {
  await using cluster = await RealCluster.plan({ nodes: 1, engine: 'btree', flags: quickFlags });
  const node = cluster.node(0);
  node.environment = failingToLoad('@lmdb');
  await expectRefusal(node, 'LMDB could not be loaded: old glibc. Reinstall');
});

/** Returns an environment in which a native library can't be loaded. */
function failingToLoad(library: string): Record<string, string> {
  const hook = `const { dlopen } = process;
    process.dlopen = (...all) => { if (all[1].includes("${library}")) throw new Error("old glibc"); dlopen(...all); };`;
  return { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(hook)}` };
}

async function restart(node: RealNode, checkout: string, flags: readonly string[] = []): Promise<void> {
  if (node.isRunning) expect(await node.kill('SIGTERM')).toBe(SERVER_EXIT.ok);
  node.runsFrom(checkout);
  node.start(flags);
  await node.ready();
}

async function expectRefusal(node: RealNode, message: string, checkout: string = root): Promise<void> {
  await expect(restart(node, checkout)).rejects.toThrow('could not start');
  expect([await node.exited, node.log]).toEqual([SERVER_EXIT.storage, expect.stringContaining(message)]);
}

/** Writes each kind of record, and returns a function that reads them all. */
async function writeSample(node: RealNode): Promise<() => Promise<readonly object[]>> {
  const client = retryingClient(node);
  const named = (name: string, bucket = 'default') => ({ bucket, key: Buffer.from(name) });
  const grouped = { group: Buffer.from('customer'), groupKey: Buffer.from('order') };
  const keys = [named('siblings'), named('deleted'), named('seat', 'locks'), grouped];
  for (const key of keys) await client.put({ key, value: { data: Buffer.from('small') } });
  await client.delete({ key: named('deleted') });
  await client.put({
    key: named('siblings'),
    value: { data: Buffer.alloc(20_000, 'large') },
    causality: { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING },
  });
  keys.push(named('counter'));
  await client.update({ key: named('counter'), changes: [{ change: { $case: 'count', value: '7' } }] });
  return () => Promise.all(keys.map(async (key) => ({ ...(await client.get({ key })), report: undefined })));
}
