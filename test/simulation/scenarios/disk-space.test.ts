/** A node that is short of disk space rejects new data, serves everything else, and recovers once it has space. */

import { expect, test } from 'vitest';
import type { DiskLevel } from '../../../src/core/disk-reserve.ts';
import { Handoff } from '../../../src/gen/kindred/v1/types.ts';
import { OpenWatch, rangeOf } from './harness/open-watch.ts';
import { at, increment, keyOf, names } from './harness/requests.ts';
import { locks, noAntiEntropy } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const buckets = [{ name: 'default' }, locks];
const keys = [...names(10), ...names(10, 'locks:k')];
const rejected = /RESOURCE_EXHAUSTED.*the disk of n\d is almost full/;

/** Sets the level of the disks, and waits for gossip to spread it. */
async function fill(cluster: SimulatedCluster, level: DiskLevel, ...ids: string[]): Promise<void> {
  for (const { process } of cluster.select(...ids)) process.diskLevel = level;
  await cluster.advance(4_000);
}

test.each(['low', 'full'] as const)(
  'a cluster with %s disks serves reads and deletes, also after a restart',
  async (level) => {
    const cluster = await SimulatedCluster.start({ buckets: [...buckets, { name: 'logs' }] });
    const n1 = cluster.node('n1');
    const count = (key: string): Promise<unknown> =>
      n1.keyValue.update({ key: keyOf(key), changes: increment() });
    for (const key of ['old', 'locks:old', 'logs:old']) await cluster.put('n1', key, 'v');
    await count('hits');
    await fill(cluster, level, 'n');
    await cluster.kill('n');
    await cluster.start('n');
    await cluster.advance(4_000);
    expect(n1.alarms).toContain('the disk of n1 is almost full');
    expect(await n1.metrics()).toContain(`kindred_disk_low ${level === 'low' ? 1 : 2}`);

    for (const key of ['new', 'locks:new']) {
      await expect(cluster.put('n1', key, 'v')).rejects.toThrow(rejected);
      await expect(count(key)).rejects.toThrow(rejected);
      expect(await cluster.get('n2', key)).toEqual([]);
    }
    for (const key of ['old', 'locks:old', 'hits']) {
      expect(await cluster.get('n1', key)).toHaveLength(1);
      await cluster.delete('n1', key);
      expect(await cluster.get('n2', key)).toEqual([]);
    }
    await n1.admin.deleteBucket({ name: 'logs' });
    await cluster.until(() => cluster.holders('logs:old').length === 0);

    await fill(cluster, 'ok', 'n');
    expect(n1.alarms).toBe('');
    for (const key of ['new', 'locks:new']) await cluster.put('n1', key, 'v');
  },
);

test('one full node fails no quorum request, stores nothing new, and catches up afterward', {
  tags: 'slow',
}, async () => {
  const cluster = await SimulatedCluster.start({ nodes: 4, buckets });
  await fill(cluster, 'full', 'n1');
  for (const key of keys) {
    for (const via of cluster.ids) {
      await cluster.put(via, key, via);
      expect(await cluster.get('n1', key)).toEqual([via]);
    }
  }
  await cluster.advance(5_000);
  expect(keys.filter((key) => cluster.holders(key).includes('n1'))).toEqual([]);
  for (const key of names(10)) expect(await cluster.get('n1', key, at('one'))).toEqual(['n4']);
  await fill(cluster, 'ok', 'n1');
  await cluster.inSync(...keys);
});

test('a write that needs a full replica is not applied anywhere', async () => {
  const cluster = await SimulatedCluster.start({ buckets });
  await fill(cluster, 'full', 'n1');
  await expect(cluster.put('n3', 'k0', 'v', at('all'))).rejects.toThrow(rejected);
  await fill(cluster, 'full', 'n2');
  for (const key of keys) {
    await expect(cluster.put('n3', key, 'v')).rejects.toThrow(rejected);
    expect(await cluster.get('n3', key)).toEqual([]);
  }
});

test('a replica that has just filled up is named in the error, and the outcome is unknown', async () => {
  const cluster = await SimulatedCluster.start({ settings: noAntiEntropy });
  const held = cluster.hold(({ to }) => to === 'n1');
  const put = expect(cluster.put('n3', 'k', 'v', at('all'))).rejects.toThrow(
    /ABORTED.*n1.*may have been applied/,
  );
  cluster.node('n1').process.diskLevel = 'full';
  await cluster.advance(700);
  held.release();
  await put;
});

test.each([{ add: ['n5'] }, { remove: ['n1'] }])(
  '%j finishes although a full node has missed writes',
  async (change) => {
    const cluster = await SimulatedCluster.start({ nodes: 4, buckets });
    await fill(cluster, 'full', 'n1');
    for (const key of keys) await cluster.put('n2', key, 'v');
    await cluster.change('n2', change);
    for (const key of keys) {
      expect(cluster.holders(key).length).toBeGreaterThanOrEqual(2);
      expect(await cluster.get('n2', key)).toEqual(['v']);
    }
  },
);

test('a node that gains partitions waits for disk space', async () => {
  const cluster = await SimulatedCluster.start({ nodes: 4 });
  const { admin } = cluster.node('n2');
  for (const key of names(30)) await cluster.put('n2', key, 'v');
  await fill(cluster, 'low', 'n1');
  const changed = cluster.change('n2', { remove: ['n4'] });
  await cluster.until(async () =>
    (await admin.getClusterStatus({})).status?.waitsFor.join().includes('free disk space'),
  );
  await fill(cluster, 'ok', 'n1');
  await changed;
  await cluster.inSync(...names(30));
});

test('adding a node finishes although a full node cannot store the hints of sloppy writes', {
  tags: 'slow',
}, async () => {
  const cluster = await SimulatedCluster.start({ nodes: 4, settings: noAntiEntropy });
  await cluster.kill('n1');
  for (const key of names(20))
    await cluster.put('n2', key, 'v', at('all', { handoff: Handoff.HANDOFF_SLOPPY }));
  cluster.node('n1').process.diskLevel = 'full';
  await cluster.start('n1');
  await cluster.change('n2', { add: ['n5'] });
  for (const key of names(20)) {
    const replicas = (await cluster.replicas(key)).filter((id) => id !== 'n1');
    expect(cluster.holders(key)).toEqual(replicas.sort());
  }
});

test('a full disk stores no tombstone for a key that has no record', async () => {
  const cluster = await SimulatedCluster.start();
  await fill(cluster, 'full', 'n');
  await expect(cluster.delete('n1', 'never-written')).rejects.toThrow(rejected);
  expect(cluster.holders('never-written')).toEqual([]);
});

test('a watch leaves a replica whose disk is full', async () => {
  const cluster = await SimulatedCluster.start();
  const watch = await OpenWatch.synced(cluster.node('n1'), rangeOf('default'));
  await cluster.advance(15_000);
  await fill(cluster, 'full', 'n1');
  await cluster.put('n2', 'k', 'v');
  await watch.reports({ k: 'v' });
});
