/** A real node fills a small file system with its own data. */

import { randomBytes } from 'node:crypto';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { nodeId } from '../../src/core/identity.ts';
import { measureSpace } from '../../src/storage/data-directory/disk-space.ts';
import { openBtreeEngine } from '../../src/storage/engines/btree/btree.ts';
import { migrateLevelDb } from '../../src/storage/migration/migrate-leveldb.ts';
import { RunDirectory } from '../campaign/run-directory.ts';
import { smallDisk } from '../chaos/disks.ts';
import { canMount } from '../chaos/machine.ts';
import { unpackSample } from '../released-data/samples.ts';
import { RealCluster, until } from '../support/clusters/real-cluster.ts';
import { testWithAndWithoutShards } from '../support/clusters/with-shards.ts';
import { withLevelDb } from '../support/leveldb-directory.ts';

for (const [engine, bytes, deleted] of [
  ['lsm', 30_000, 'the bucket'],
  ['lsm', 100_000, 'every other key'],
  ['btree', 100_000, 'the bucket'],
] as const)
  testWithAndWithoutShards(
    `${engine}: a node that is full of ${bytes}-byte values restarts, and recovers after deleting ${deleted}`,
    { tags: 'slow' },
    async (shards, context) => {
      if (!(await canMount())) return context.skip('mounting a tmpfs is not permitted');
      await using directory = new RunDirectory();
      const { data } = await smallDisk(directory, 'n1');
      const buckets = [{ name: 'default' }, { name: 'logs' }];
      await using cluster = await RealCluster.start({
        nodes: 1,
        shards,
        engine,
        buckets,
        of: () => ({ data }),
      });
      const node = cluster.node('n1');
      const keyOf = (number: number, bucket = 'logs') => ({ bucket, key: Buffer.from(`k${number}`) });
      let count = 0;
      const put = (bucket?: string) =>
        node.keyValue.put({ key: keyOf(count++, bucket), value: { data: randomBytes(bytes) } });
      const fill = async (): Promise<never> => {
        for (;;) await put();
      };
      await Promise.all(
        Array.from({ length: 16 }, () => expect(fill()).rejects.toThrow(/RESOURCE_EXHAUSTED.*almost full/)),
      );

      await node.kill('SIGKILL');
      node.start();
      await cluster.ready();
      await expect(fill()).rejects.toThrow('almost full');
      expect((await node.keyValue.get({ key: keyOf(1) })).versions).toHaveLength(1);

      if (deleted === 'the bucket') await node.admin.deleteBucket({ name: 'logs' });
      else
        for (let number = 0; number < count; number += 2) await node.keyValue.delete({ key: keyOf(number) });
      await until(async () => (await node.metrics()).sum('kindred_disk_low') === 0);
      await put('default');
    },
  );

// A long error message overflowed a buffer in lmdb 3.5.6. Whether that aborts the process depends on its heap, so the test repeats.
test('a B-tree reports a large write to a full disk', { tags: 'slow', repeats: 9 }, async (context) => {
  if (!(await canMount())) return context.skip('mounting a tmpfs is not permitted');
  await using directory = new RunDirectory();
  const { data: path, fill } = await smallDisk(directory, 'n1');
  const engine = await openBtreeEngine({ path });
  const write = (): Promise<void> =>
    engine.write(
      Array.from({ length: 4 }, () => ({ kind: 'put', key: randomBytes(8), value: Buffer.alloc(1_000_000) })),
      { sync: true },
    );
  for (let count = 0; count < 3; count++) await write();
  fill();
  await expect(write()).rejects.toMatchObject({ code: 'disk-full' });
  await engine.close();
});

test('a migration that runs out of space frees its copy', { tags: 'slow' }, async (context) => {
  if (!(await canMount())) return context.skip('mounting a tmpfs is not permitted');
  await using directory = new RunDirectory();
  const { data: path, fill } = await smallDisk(directory, 'n1');
  using sample = await unpackSample('0.3.0', 'lsm');
  cpSync(join(sample.path, 'data/n1'), path, { recursive: true });
  const keys = Array.from({ length: 16_000 }, (_, at) => Buffer.from(`k${at}`));
  await withLevelDb(path, (level) =>
    level.batch(keys.map((key) => ({ type: 'put', key, value: randomBytes(1_000) }))),
  );

  let isFilled = false;
  const migration = migrateLevelDb({
    clusterId: 'kindred',
    nodeId: nodeId('n1'),
    partitionCount: 64,
    offlineUpgrade: true,
    path,
    measureSpace: async () => undefined,
    onProgress: ({ step, entries }) => {
      if (isFilled || step !== 'copying' || entries < 10_000) return;
      isFilled = true;
      fill();
    },
  });
  await expect(migration).rejects.toMatchObject({ code: 'disk-full' });
  expect((await measureSpace(path))?.free).toBeGreaterThan(9_000_000);
});
