/** Range reads pay for what they read, and a quota slows them down without failing them. */

// @module-tag gate

import { expect, test } from 'vitest';
import { ScanRequest_Content } from '../../../src/gen/kindred/v1/kv.ts';
import { LongRunning_State } from '../../../src/gen/kindred/v1/operation.ts';
import { clusterId } from '../world/node-config.ts';
import { OpenWatch } from './harness/open-watch.ts';
import { collect, names } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const range = { bucket: 'default', group: Buffer.from('queue') };

/** Returns a cluster whose queue has 300 dead keys of more than 200 bytes, followed by the live ones. */
async function queueWith(quota: object, live = 1): Promise<SimulatedCluster> {
  const cluster = await SimulatedCluster.start({ buckets: [{ name: 'default', replication: 1 }] });
  const { keyValue, access } = cluster.node('n1');
  const keyOf = (name: string) => ({ ...range, groupKey: Buffer.from(name) });
  const dead = names(300, 'a'.repeat(200));
  for (const name of [...dead, ...names(live)]) await keyValue.put({ key: keyOf(name), value: {} });
  for (const name of dead) await keyValue.delete({ key: keyOf(name) });
  await access.changeAccess({
    changes: [{ change: { $case: 'bucketQuota', value: { bucket: 'default', quota } } }],
  });
  return cluster;
}

test('a scan waits for the dead keys that it reads on any node, and they are reported', async () => {
  const cluster = await queueWith({ bytesPerSecond: 6_000 });
  for (const [via, content] of [
    ['n1', ScanRequest_Content.CONTENT_KEYS],
    ['n2', ScanRequest_Content.CONTENT_COUNT],
  ] as const) {
    const node = cluster.node(via);
    const startMs = cluster.nowMs;
    const messages = await collect(node.keyValue.scan({ range, content, limit: 1 }));
    expect(messages.at(-1)?.progress?.rows).toBe(1);
    const seconds = (cluster.nowMs - startMs) / 1000;
    expect(seconds).toBeGreaterThan(8);
    expect(messages.length).toBeGreaterThan(seconds / 2);
    expect(await node.metrics()).toContain(
      'kindred_scanned_records_total{bucket="default",state="dead"} 300',
    );
    expect((await node.diagnostic.getHotSpots({})).deadScans).toMatchObject([{ key: range }]);
  }
});

test('a poll that the quota rejects reads nothing', async () => {
  const node = (await queueWith({ operationsPerSecond: 1 })).node('n1');
  const poll = () => collect(node.keyValue.scan({ range, limit: 1 }));
  await poll();
  await expect(poll()).rejects.toThrow('quota');
  expect(await node.metrics()).toContain('state="dead"} 300');
});

test('a watch pays for the tombstones that its listing skips', async () => {
  const cluster = await queueWith({ bytesPerSecond: 6_000 });
  await OpenWatch.synced(cluster.node('n1'), {
    target: { $case: 'range', value: range },
    includeCurrent: true,
  });
  await expect(cluster.get('n1', 'key')).rejects.toThrow('quota');
});

test("a range deletion keeps to the quota, and leaves room for its caller's gets", async () => {
  const cluster = await queueWith({ operationsPerSecond: 30 }, 100);
  const { operations } = cluster.node('n1');
  const startMs = cluster.nowMs;
  let { operation } = await operations.startDelete({ range });
  while (operation?.state === LongRunning_State.STATE_RUNNING) {
    await cluster.advance(300);
    await cluster.get('n1', 'key');
    ({ operation } = await operations.getOperation({ id: operation.id }));
  }
  expect(operation?.counters).toMatchObject({ keys_deleted: 100 });
  expect(cluster.nowMs - startMs).toBeGreaterThan(3_000);
});

test('a few empty partitions do not make a scan run up a debt for all the others', async () => {
  const cluster = await SimulatedCluster.start({ settings: { cluster: { id: clusterId, partitions: 256 } } });
  const node = cluster.node('n1');
  const scan = () =>
    collect(node.keyValue.scan({ range: {}, content: ScanRequest_Content.CONTENT_VERSIONS }));
  for (const name of names(20)) await node.keyValue.put({ key: { key: Buffer.from(name) }, value: {} });
  const [, ...later] = (await scan()).flatMap(({ rows }) => rows);
  for (const { key } of later) await node.keyValue.put({ key, value: { data: Buffer.alloc(50_000) } });
  const quota = { bytesPerSecond: 90_000 };
  await node.access.changeAccess({
    changes: [{ change: { $case: 'bucketQuota', value: { bucket: 'default', quota } } }],
  });
  // Each value takes a whole step, so the keys of one message were paid for at once.
  expect(Math.max(...(await scan()).map(({ rows }) => rows.length))).toBeLessThan(6);
});
