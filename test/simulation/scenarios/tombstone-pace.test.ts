/** Tombstone collection keeps up with deletes, yields to other requests, and makes progress between frequent restarts. */

import { expect, test, vi } from 'vitest';
import { forEachConcurrently } from '../../../src/env/async.ts';
import { MetricSamples } from '../../support/clusters/metric-samples.ts';
import { names } from './harness/requests.ts';
import { type Settings, shortGrace } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const policies = ['siblings', 'last-write-wins', 'linearizable'];
const callers = 64;

/** Starts three nodes that are 2 ms apart. */
async function clusterWith(policy: string, settings: Settings = {}): Promise<SimulatedCluster> {
  const buckets = [{ name: 'default', conflict_policy: policy }];
  const cluster = await SimulatedCluster.start({ buckets, settings: { ...shortGrace, ...settings } });
  for (const id of cluster.ids) cluster.slowDown(id, 2);
  return cluster;
}

/** Returns how long the callers took. */
async function createTombstones(cluster: SimulatedCluster, keys: readonly string[]): Promise<number> {
  const startMs = cluster.nowMs;
  await forEachConcurrently(keys.entries(), callers, async ([index, key]) => {
    const via = cluster.ids[index % cluster.ids.length] as string;
    await cluster.put(via, key, 'v');
    await cluster.delete(via, key);
  });
  return cluster.nowMs - startMs;
}

function collectedBy(cluster: SimulatedCluster): number {
  return cluster.node('n1').server.parts.tombstones.counters.collected;
}

/** Waits until n1 has collected `count` tombstones. Returns the time in which it was collecting, without the waits for exchanges. */
async function collectingMs(cluster: SimulatedCluster, count: number): Promise<number> {
  const stepMs = 20;
  let totalMs = 0;
  while (collectedBy(cluster) < count) {
    const before = collectedBy(cluster);
    await cluster.advance(stepMs);
    if (collectedBy(cluster) > before) totalMs += stepMs;
  }
  return totalMs;
}

test.for(policies)(
  '%s: tombstones are collected faster than 64 callers create them, and counted',
  async (policy) => {
    const cluster = await clusterWith(policy);
    const keys = names(1_500);
    const createdMs = await createTombstones(cluster, keys);
    expect(await collectingMs(cluster, keys.length)).toBeLessThan(createdMs);
    await cluster.until(() => cluster.nodes.every(({ disk }) => disk.recordsNow().length === 0));
    for (const node of cluster.nodes)
      expect(MetricSamples.parse(await node.metrics()).sum('kindred_tombstones_collected_total')).toBe(
        keys.length,
      );
  },
);

test('collection keeps up with steady deletes even if background work has no budget', async () => {
  const cluster = await SimulatedCluster.start({
    nodes: 1,
    settings: { ...shortGrace, background: { keys_per_second: 1 } },
  });
  const perSecond = 40;
  for (let second = 0; second < 45; second++) {
    await createTombstones(cluster, names(perSecond, `k${second}-`));
    await cluster.advance(1_000);
  }
  expect(cluster.node('n1').disk.recordsNow().length).toBeLessThan(20 * perSecond);
});

test('collection takes a small share of the time while clients are active', async () => {
  const keys = names(2_400);
  async function backlogMs(meanwhile: (cluster: SimulatedCluster) => Promise<unknown>): Promise<number> {
    const cluster = await clusterWith('linearizable');
    // Hold the passes until every tombstone is due on every node. Otherwise, the time would include waits for exchanges.
    const held = cluster.nodes.map(({ server }) =>
      vi.spyOn(server.parts.collection, 'pass').mockResolvedValue(),
    );
    await createTombstones(cluster, keys);
    // The credit for the deletes also expires in the meantime.
    await cluster.advance(30_000);
    for (const pass of held) pass.mockRestore();
    while (collectedBy(cluster) === 0) await meanwhile(cluster);
    const startMs = cluster.nowMs;
    while (collectedBy(cluster) < keys.length) await meanwhile(cluster);
    return cluster.nowMs - startMs;
  }
  const idleMs = await backlogMs((cluster) => cluster.advance(5));
  const busyMs = await backlogMs((cluster) => cluster.put('n1', 'busy', 'v'));
  expect(busyMs).toBeGreaterThan(8 * idleMs);
});

test('a new bucket before each restart does not hold up collection', async () => {
  const cluster = await SimulatedCluster.start({ settings: shortGrace });
  await createTombstones(cluster, names(20));
  for (let run = 0; run < 6; run++) {
    await cluster.node('n2').admin.createBucket({ name: `tenant-${run}` });
    await cluster.advance(5_000);
    await cluster.restart('n1');
  }
  expect(cluster.node('n1').disk.recordsNow()).toEqual([]);
});

test('a node collects tombstones even if it never runs for as long as the interval between passes', async () => {
  // The passes are 5 seconds apart.
  const settings = { ...shortGrace, tombstones: { grace_ms: 160_000 } };
  const cluster = await SimulatedCluster.start({ nodes: 1, settings });
  await createTombstones(cluster, names(20));
  for (let run = 0; run < 45; run++) {
    await cluster.advance(4_000);
    await cluster.restart('n1');
  }
  expect(cluster.node('n1').disk.recordsNow()).toEqual([]);
});
