/**
 * Fills the disks of real nodes under a mixed load, and recovers in the ways that docs/operating/troubleshooting.md describes.
 *
 * By default, three nodes each fill 128 MiB. With RECOVERY_STORE_MIB=750, one node starts with a store of that size, which is too
 * large to be copied within the reserve. RECOVERY_RUNS=5 repeats each test.
 *
 * @module-tag slow
 */

import { dirname } from 'node:path';
import { expect, type TestContext } from 'vitest';
import { forEachConcurrently } from '../../src/env/async.ts';
import { measureSpace } from '../../src/storage/data-directory/disk-space.ts';
import { RunDirectory } from '../campaign/run-directory.ts';
import { type SmallDisk, smallDisk } from '../chaos/disks.ts';
import { canMount } from '../chaos/machine.ts';
import { RealCluster } from '../support/clusters/real-cluster.ts';
import { waitFor } from '../support/clusters/until.ts';
import { testWithAndWithoutShards } from '../support/clusters/with-shards.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';
import { MixedLoad, mixedBuckets } from '../support/mixed-load.ts';
import { preloadRecords, templateValue } from '../support/preload-records.ts';

const mib = 2 ** 20;
const storeMib = Number(process.env['RECOVERY_STORE_MIB'] ?? 0);
const runs = Number(process.env['RECOVERY_RUNS'] ?? 1);
const partitions = 64;
const stepMs = 10 * 60_000;
/** A B-tree is never copied, so the size of its store makes no difference. */
const engines = storeMib > 0 ? (['lsm'] as const) : (['lsm', 'btree'] as const);
const cases = Array.from({ length: runs }, (_, run) => run + 1).flatMap((run) =>
  engines.map((engine) => [engine, run] as const),
);

for (const [engine, run] of cases)
  testWithAndWithoutShards(
    `${engine}: full disks recover (run ${run})`,
    { timeout: 4 * stepMs },
    (shards, context) => fillAndRecover(engine, shards, context),
  );

async function fillAndRecover(engine: 'lsm' | 'btree', shards: number, context: TestContext): Promise<void> {
  if (!(await canMount())) return context.skip('mounting a tmpfs is not permitted');
  await using directory = new RunDirectory();
  const disks = new Map<string, SmallDisk>();
  for (const id of storeMib > 0 ? ['n1'] : ['n1', 'n2', 'n3']) disks.set(id, await smallDisk(directory, id));
  await using cluster = await RealCluster.start({
    nodes: disks.size,
    shards,
    engine,
    buckets: mixedBuckets,
    settings: [`cluster.partitions=${partitions}`],
    readyWithinMs: stepMs,
    of: (id) => ({ data: disks.get(id)?.data }),
  });
  const [first, firstDisk] = [cluster.node('n1'), disks.get('n1') as SmallDisk];
  const preloaded = storeMib > 0 ? await preload(cluster, firstDisk) : 0;
  await using load = new MixedLoad(cluster.nodes);

  /** Fails at once if a node exits. */
  const step = async (
    what: string,
    condition: (levels: number[]) => boolean | Promise<boolean>,
  ): Promise<void> => {
    const hasExited = (): boolean => cluster.nodes.some(({ isRunning }) => !isRunning);
    await waitFor(what, stepMs, async () => {
      if (hasExited()) return true;
      const metrics = await Promise.all(cluster.nodes.map((node) => node.metrics()));
      return await condition(metrics.map((samples) => samples.sum('kindred_disk_low')));
    }).catch((cause: unknown) => {
      throw new Error(`${what}: ${first.log.slice(-2_000)}`, { cause });
    });
    for (const node of cluster.nodes) expect(node.isRunning, node.log.slice(-2_000)).toBe(true);
  };
  let fullMib = 0;
  const fill = async (): Promise<void> => {
    let since = { rejected: load.rejected, usedMib: 0 };
    load.writesLargeValues = true;
    await step('the disks are full', async (levels) => {
      // A compaction also makes a disk low, but only while the used space keeps changing.
      const { usedMib } = await usageOf(firstDisk);
      if (!levels.some(Boolean) || Math.abs(usedMib - since.usedMib) > 1)
        since = { rejected: load.rejected, usedMib };
      return load.rejected > since.rejected + 200;
    });
    load.writesLargeValues = false;
    fullMib = since.usedMib;
  };
  /** `btree` keeps its file, and reuses the pages. */
  const recover = async (act: () => Promise<unknown>, freedMib: number): Promise<void> => {
    await act();
    if (engine === 'lsm' && freedMib > 0)
      await step('the space is freed', async () => (await usageOf(firstDisk)).usedMib <= fullMib - freedMib);
    await step('the disks have room', (levels) => !levels.some(Boolean));
    const before = { ...load.acknowledged };
    const kinds = ['small', 'counter', 'linearizable', 'transaction'] as const;
    await step('writes succeed', () => kinds.every((kind) => load.acknowledged[kind] > before[kind] + 3));
  };

  load.start();
  await fill();
  // A full node must be able to restart.
  await first.kill('SIGKILL');
  first.start();
  await cluster.ready();
  load.writesLogs = false;
  await recover(() => first.admin.deleteBucket({ name: 'logs' }), 5 + storeMib / 7);

  await fill();
  const client = retryingClient(first);
  await recover(
    () => forEachConcurrently(load.files.splice(0), 8, async (key) => void (await client.delete({ key }))),
    5,
  );

  await fill();
  const enlarge = async (disk: SmallDisk): Promise<void> =>
    await disk.resize(2 * (await usageOf(disk)).sizeMib);
  await recover(() => Promise.all([...disks.values()].map(enlarge)), 0);

  await load.stop();
  for (const node of cluster.nodes) {
    expect(await load.check(node)).toEqual([]);
    expect(node.log).not.toMatch(/no space left/i);
  }
  for (let number = 1; number < preloaded; number += 6 * 50) {
    const key = { bucket: 'default', key: Buffer.from(`preloaded-${number}`) };
    expect((await first.keyValue.get({ key })).versions).toHaveLength(1);
  }
}

/** Gives the only node or machine a large store, of which a sixth is in the bucket `logs`. Returns the number of records. */
async function preload(cluster: RealCluster, disk: SmallDisk): Promise<number> {
  const node = cluster.node('n1');
  const { nodes, homes } = await node.topology.getPlacement({});
  const templates = new Map<string | undefined, string>();
  for (let number = 0; templates.size < node.members.length; number++) {
    const key = { key: Buffer.from(`template-${number}`) };
    await node.keyValue.put({ key, value: { data: templateValue } });
    templates.set((await node.topology.locate({ key })).replicas[0]?.nodeId, `template-${number}`);
  }
  await node.kill('SIGKILL');
  await disk.resize(4 * storeMib);
  let records = Number.POSITIVE_INFINITY;
  for (const { id, data } of node.members) {
    const count = await preloadRecords({
      path: data,
      partitions,
      bytes: storeMib * mib,
      bucketOf: (number) => (number % 6 === 0 ? 'logs' : 'default'),
      template: templates.get(id) as string,
      owns: (partition) => nodes[homes[partition] as number]?.id === id,
    });
    records = Math.min(records, count);
  }
  // Leave about 80 MiB more than the reserve.
  const { usedMib } = await usageOf(disk);
  const stores = node.members.length;
  const reserveMib = Math.max(512 * stores, (2 / 3) * usedMib + 128 * stores);
  await disk.resize(usedMib + Math.round(reserveMib) + 80);
  node.start();
  await cluster.ready();
  return records;
}

async function usageOf({ data }: SmallDisk): Promise<{ readonly sizeMib: number; readonly usedMib: number }> {
  const { size = 0, free = 0 } = (await measureSpace(dirname(data))) ?? {};
  return { sizeMib: Math.round(size / mib), usedMib: Math.round((size - free) / mib) };
}
