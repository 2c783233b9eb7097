/** Creating or deleting a bucket must leave the Merkle trees of the other buckets valid. */

import { expect, test, vi } from 'vitest';
import { partitionId } from '../../../src/core/identity.ts';
import { names } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const all = ['n1', 'n2', 'n3'];

async function filledCluster(): Promise<SimulatedCluster> {
  const cluster = await SimulatedCluster.start();
  for (const key of names(30, 'k')) await cluster.put('n1', key, 'kept');
  return cluster;
}

async function untilNamesAreFree(cluster: SimulatedCluster): Promise<void> {
  const { admin } = cluster.node('n1');
  await cluster.until(async () => (await admin.getClusterStatus({})).status?.droppedBuckets.length === 0);
}

/** Rereads every partition, which would correct any tree that doesn't match the disk. */
async function expectCorrectTrees(cluster: SimulatedCluster): Promise<void> {
  for (const { server } of cluster.select(...all)) {
    const { trees, layout } = server.parts;
    for (let id = 0; id < layout.partitions; id++) void trees.rebuild(partitionId(id));
    await cluster.until(() => trees.progress.waiting === 0);
    expect(trees.progress).toMatchObject({ unbuilt: 0, repaired: 0 });
  }
}

test.each(['siblings', 'linearizable'])(
  'the life of a %s bucket makes no tree incomplete',
  async (policy) => {
    const cluster = await filledCluster();
    const { admin } = cluster.node('n1');
    const unbuilt: number[] = [];
    for (const { server } of cluster.select(...all))
      server.parts.layout.onChange(() => unbuilt.push(server.parts.trees.progress.unbuilt));
    const create = () => admin.createBucket({ name: 'tenant', settings: { conflict_policy: policy } });
    await create();
    for (const key of names(30, 'tenant:k')) await cluster.put('n1', key, 'old');
    await admin.deleteBucket({ name: 'tenant' });
    await untilNamesAreFree(cluster);
    await create();
    expect(new Set(unbuilt)).toEqual(new Set([0]));
    await expectCorrectTrees(cluster);
  },
);

test('deleting a bucket reads only the partitions that have its records', async () => {
  const cluster = await filledCluster();
  const { admin, server } = cluster.node('n1');
  await admin.createBucket({ name: 'tenant' });
  await cluster.put('n1', 'tenant:k', 'old');
  const reads = vi.spyOn(server.parts.store.records, 'bucketEntries');
  await admin.deleteBucket({ name: 'tenant' });
  await untilNamesAreFree(cluster);
  expect(reads).toHaveBeenCalledTimes(1);
});

test('a restored disk that missed the deletion and the new bucket ends with correct trees', async () => {
  const cluster = await filledCluster();
  const { admin } = cluster.node('n1');
  const { disk } = cluster.node('n3');
  const keys = names(30, 'tenant:k');
  await admin.createBucket({ name: 'tenant' });
  for (const key of keys) await cluster.put('n3', key, 'old');
  await cluster.stop('n3');
  const snapshot = disk.copy();
  await cluster.start('n3');
  await admin.deleteBucket({ name: 'tenant' });
  await untilNamesAreFree(cluster);
  await admin.createBucket({ name: 'tenant', settings: { replication: '2' } });

  await cluster.stop('n3');
  disk.restore(snapshot, { keepsMarks: false });
  await cluster.start('n3');
  for (const key of keys) expect(await cluster.get('n3', key)).toEqual([]);
  await expectCorrectTrees(cluster);
});
