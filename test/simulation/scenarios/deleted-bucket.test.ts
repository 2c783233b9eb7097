/** Reusing the name of a deleted bucket must not bring back its values. */

import { expect, test } from 'vitest';
import { unusedNamesMax } from '../../../src/reconfiguration/core/deleted-buckets.ts';
import { at, ifAbsent, names } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

test('old values do not return from hints or from a node that was down', { tags: 'slow' }, async () => {
  const cluster = await SimulatedCluster.start();
  const n1 = cluster.node('n1');
  const sessions = { name: 'sessions' };
  const keys = names(30, 'sessions:k');
  const isNameReserved = async () =>
    (await n1.admin.getClusterStatus({})).status?.droppedBuckets.includes('sessions');
  await n1.admin.createBucket(sessions);
  for (const key of keys.slice(0, 15)) await cluster.put('n1', key, 'old');
  await cluster.stop('n3');
  for (const key of keys.slice(15)) await cluster.put('n1', key, 'old');
  await cluster.until(() => n1.gauge('hints_pending') > 0);

  await n1.admin.deleteBucket(sessions);
  for (const via of ['n1', 'n2']) {
    await expect(cluster.get(via, 'sessions:k1')).rejects.toThrow('NOT_FOUND');
    await expect(cluster.put(via, 'sessions:k1', 'old')).rejects.toThrow('NOT_FOUND');
  }
  await expect(n1.admin.createBucket(sessions)).rejects.toThrow('FAILED_PRECONDITION');
  await cluster.until(() => n1.gauge('hints_pending') === 0);
  expect(await isNameReserved()).toBe(true);

  await cluster.start('n3');
  await cluster.until(async () => !(await isNameReserved()));
  await n1.admin.createBucket(sessions);
  for (const key of keys) expect(await cluster.get('n3', key, at('all'))).toEqual([]);
});

test('old values do not return from the caches of linearizable leaders', async () => {
  const cluster = await SimulatedCluster.start({
    settings: { timeouts: { request_ms: 400, request_ms_max: 1_000 } },
  });
  const { admin } = cluster.node('n1');
  const create = () => admin.createBucket({ name: 'locks', settings: { conflict_policy: 'linearizable' } });
  const keys = names(30, 'locks:k');
  await create();
  for (const key of keys) await cluster.put('n1', key, 'old');

  // Two disks stall until the writes have timed out, and then complete them.
  for (const { disk } of cluster.select('n2', 'n3')) disk.hold();
  await Promise.all(keys.map((key) => expect(cluster.put('n1', key, 'late')).rejects.toThrow()));
  for (const { disk } of cluster.select('n2', 'n3')) disk.release();

  await admin.deleteBucket({ name: 'locks' });
  await cluster.eventually(create);
  for (const key of keys) expect(await cluster.get('n1', key)).toEqual([]);
  for (const key of keys) expect((await cluster.put('n1', key, 'new', ifAbsent)).applied).toBe(true);
});

test('a restored disk brings back no bucket whose deletion the map has forgotten', {
  tags: 'slow',
}, async () => {
  const cluster = await SimulatedCluster.start();
  const { admin } = cluster.node('n1');
  const n3 = cluster.node('n3');
  const churn = async (buckets: readonly string[]): Promise<void> => {
    for (const name of buckets) {
      await cluster.eventually(() => admin.createBucket({ name }));
      await cluster.eventually(() => admin.deleteBucket({ name }));
    }
    await cluster.until(async () => (await admin.getClusterStatus({})).status?.droppedBuckets.length === 0);
  };
  for (const name of ['reused', 'unused', 'kept']) {
    await admin.createBucket({ name });
    await cluster.put('n3', `${name}:k`, 'old', at('all'));
  }
  await cluster.stop('n3');
  const snapshot = n3.disk.copy();
  await cluster.start('n3');
  await cluster.get('n3', 'unused:k');
  expect(await n3.metrics()).toContain('bucket="unused"');

  for (const name of ['reused', 'unused']) await admin.deleteBucket({ name });
  await churn(names(unusedNamesMax, 'suite'));
  await churn(['last']);
  expect(await n3.metrics()).not.toContain('bucket="unused"');
  expect(JSON.stringify(n3.server.parts.layout.map)).not.toMatch(/reused|unused/);
  await admin.createBucket({ name: 'reused' });

  await cluster.stop('n3');
  n3.disk.restore(snapshot, { keepsMarks: false });
  await cluster.start('n3');
  expect(await cluster.get('n3', 'reused:k', at('all'))).toEqual([]);
  expect(['reused:k', 'unused:k', 'kept:k'].filter((key) => n3.stored(key) !== undefined)).toEqual([
    'kept:k',
  ]);
});
