/**
 * Real processes: data directories that earlier releases wrote are migrated from LevelDB to RocksDB.
 *
 * @module-tag slow
 */

import { readdirSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { Client } from '../../clients/typescript/src/index.ts';
import { forEachConcurrently } from '../../src/env/async.ts';
import { BlindWrite } from '../../src/gen/kindred/v1/types.ts';
import { SERVER_EXIT } from '../../src/toolkit/exit-code.ts';
import { root } from '../../tools/command.ts';
import { checkoutOfRelease, levelDbReleases, type Release, releaseCommits } from '../../tools/releases.ts';
import { quickFlags, RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';
import { testWithAndWithoutShards } from '../support/clusters/with-shards.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';
import { Loops } from '../support/loops.ts';

const migrate = ['--set', 'storage.migrate=true'];
const buckets = [{ name: 'default' }, { name: 'locks', conflict_policy: 'linearizable' }];

test.for(levelDbReleases)(
  'the data of release %s reads the same before and after a migration',
  async (release) => {
    const checkout = await checkoutOfRelease(releaseCommits[release]);
    await using cluster = await RealCluster.start({
      nodes: 1,
      checkout,
      flags: [...quickFlags, '--replication', '1'],
      buckets: release === '0.1.0' ? undefined : buckets,
    });
    const node = cluster.node(0);
    const read = await writeSample(node, release);
    const sample = await read();
    const replica = /"replica":"\w+"/.exec(node.log)?.[0];

    await restart(node, root);
    expect(await read()).toEqual(sample);
    await restart(node, checkout);
    expect(await read()).toEqual(sample);

    await restart(node, root, migrate);
    expect(node.log).toMatch(/repairedKeys.*reading.*copying.*verifying.*migrated to RocksDB/s);
    expect(node.log).toContain(replica);
    expect(await read()).toEqual(sample);

    await expect(restart(node, checkout)).rejects.toThrow('has storage format 12');
    expect(await node.exited).toBe(SERVER_EXIT.storage);
    await restart(node, root, migrate);
    expect(node.log).not.toContain('migrating');
    expect(await read()).toEqual(sample);
  },
);

test('a cluster migrates under load without a failed request', async () => {
  const checkout = await checkoutOfRelease(releaseCommits['0.3.0']);
  await using cluster = await RealCluster.start({ checkout, flags: quickFlags, buckets });
  using client = new Client(
    cluster.nodes.map(({ address }) => address),
    { timeoutMs: 60_000 },
  );
  const checks: (() => Promise<void>)[] = [];
  await using load = new Loops(4, async (loop, count) => {
    const [bucket, key] = [loop % 2 === 0 ? 'default' : 'locks', `${loop}-${count}`];
    const value = key.repeat(count % 10 === 0 ? 2_000 : 10);
    const check = async (): Promise<void> => {
      const result = await client.get(bucket, key);
      expect(result.state === 'found' && Buffer.from(result.value.data).toString()).toBe(value);
    };
    await client.put(bucket, key, value);
    await check();
    checks.push(check);
    // The pause leaves CPU time for the node that is restarting.
    await sleep(50);
  });
  const unmigrated: (string | undefined)[] = [];
  for (const flags of [[], migrate]) {
    for (const node of cluster.nodes) {
      const goal = checks.length + 40;
      await until(async () => checks.length >= goal || !load.isRunning);
      await restart(node, root, flags);
      await expect
        .poll(() => runCommandLine(node.address, ['status']), { interval: 200 })
        .toMatchObject({ code: 0 });
      unmigrated.push(await unmigratedNodes(node));
    }
  }
  await load.stop();
  expect(unmigrated.slice(2)).toEqual(['n1, n2, n3', 'n2, n3', 'n3', undefined]);
  await forEachConcurrently(checks, 32, (check) => check());
});

testWithAndWithoutShards(
  'a machine that cannot load RocksDB uses LevelDB, and never starts empty on a migrated directory',
  {},
  async (shards) => {
    await using cluster = await RealCluster.plan({ nodes: 1, shards, flags: quickFlags });
    const node = cluster.node(0);
    const oldMachine = failingToLoad('rocksdb-js');
    node.environment = oldMachine;
    await restart(node, root);
    expect(node.log).toMatch(/uses LevelDB.*RocksDB could not be loaded: old glibc\. Reinstall/);
    await restart(node, root, migrate);
    expect(node.log).toMatch(/keeps using LevelDB.*RocksDB could not be loaded: old glibc/);
    for (const { data } of node.members) expect(readdirSync(data)).not.toContain('rocksdb');

    node.environment = {};
    await restart(node, root, migrate);
    node.environment = oldMachine;
    await expect(restart(node, root)).rejects.toThrow('RocksDB could not be loaded');
    expect(await node.exited).toBe(SERVER_EXIT.storage);
  },
);

test('a node that cannot load LMDB says why', async () => {
  await using cluster = await RealCluster.plan({ nodes: 1, engine: 'btree', flags: quickFlags });
  const node = cluster.node(0);
  node.environment = failingToLoad('@lmdb');
  await expect(restart(node, root)).rejects.toThrow('LMDB could not be loaded: old glibc. Reinstall');
  expect(await node.exited).toBe(SERVER_EXIT.storage);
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

async function unmigratedNodes({ address }: RealNode): Promise<string | undefined> {
  const { out } = await runCommandLine(address, ['status', '--timeout', '60s']);
  expect(out).toContain('nodes up');
  return /not migrated from LevelDB to RocksDB: (.*?)\./.exec(out)?.[1];
}

/** Writes each kind of record that the release has, and returns a function that reads them all. */
async function writeSample(node: RealNode, release: Release): Promise<() => Promise<readonly object[]>> {
  const client = retryingClient(node);
  const named = (name: string, bucket = 'default') => ({ bucket, key: Buffer.from(name) });
  const grouped = { group: Buffer.from('customer'), groupKey: Buffer.from('order') };
  const keys = [
    named('siblings'),
    named('deleted'),
    ...(release === '0.1.0' ? [] : [named('seat', 'locks'), grouped]),
  ];
  for (const key of keys) await client.put({ key, value: { data: Buffer.from('small') } });
  await client.delete({ key: named('deleted') });
  await client.put({
    key: named('siblings'),
    value: { data: Buffer.alloc(20_000, 'large') },
    causality: { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING },
  });
  if (release !== '0.1.0') {
    keys.push(named('counter'));
    await client.update({ key: named('counter'), changes: [{ change: { $case: 'count', value: '7' } }] });
  }
  return () => Promise.all(keys.map(async (key) => ({ ...(await client.get({ key })), report: undefined })));
}
