// @module-tag slow

/** What many watches on one node cost, and that each of them keeps its guarantees. */

import { expect, test } from 'vitest';
import { FollowChanges_Step as Step } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { bank } from '../../support/transaction-parts.ts';
import { OpenWatch, rangeOf, type WatchRequest } from './harness/open-watch.ts';
import { keyOf, names, textOf, ttl } from './harness/requests.ts';
import { noAntiEntropy } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const buckets = [{ name: 'shop' }, bank];
const withExpiry = { ...rangeOf('bank'), includeCurrent: true, reportExpiry: true };

function open(cluster: SimulatedCluster, requests: readonly WatchRequest[]): Promise<OpenWatch[]> {
  return Promise.all(requests.map((request) => OpenWatch.synced(cluster.node('n1'), request)));
}

async function recordReadsDuring(cluster: SimulatedCluster, work: () => Promise<unknown>): Promise<number> {
  const count = async (): Promise<number> => {
    const texts = await Promise.all(cluster.running.map((node) => node.metrics()));
    const series = [...texts.join('\n').matchAll(/^kindred_record_reads_total\S* (.*)/gm)];
    return series.reduce((sum, [, reads]) => sum + Number(reads), 0);
  };
  const before = await count();
  await work();
  return (await count()) - before;
}

test('overlapping watches share one subscription to a peer, and each receives only its own keys', async () => {
  const cluster = await SimulatedCluster.start({ nodes: 4, buckets });
  const keys = names(120);
  const watches = await open(cluster, [
    ...keys.map((prefix) => rangeOf('shop', prefix)),
    ...keys.map((key) => ({ target: { $case: 'key', value: keyOf(`shop:${key}`) } }) as const),
  ]);
  await cluster.advance(10_000);
  let polls = 0;
  cluster.hold(({ call }) => {
    if (call.$case === 'followChanges' && call.value.step === Step.STEP_READ) polls++;
    return false;
  });
  await cluster.advance(20_000);
  expect(polls).toBeGreaterThan(0);
  expect(polls).toBeLessThan(20);

  for (const key of keys) await cluster.put('n2', `shop:${key}`, 'x');
  for (const [at, watch] of watches.entries()) {
    const own = keys[at % keys.length] as string;
    const matching = at < keys.length ? keys.filter((key) => key.startsWith(own)) : [own];
    const expected = Object.fromEntries(matching.map((key) => [key, 'x']));
    await watch.reports(expected);
    expect([watch.values, watch.hasGap]).toEqual([expected, false]);
  }
});

test('an idle watch keeps up with a log that turns over, in its heartbeats and for its next event', async () => {
  const settings = { watch: { log_bytes: 1024 * 1024 } };
  const cluster = await SimulatedCluster.start({ nodes: 1, replication: 1, buckets, settings });
  const [idle] = (await open(cluster, [rangeOf('shop', 'idle')])) as [OpenWatch];
  const turnOver = async (): Promise<void> => {
    for (let count = 0; count < 11; count++)
      await Promise.all(
        names(100).map((key) => cluster.put('n1', `shop:${key}${count}`.padEnd(1_000, '.'), 'x')),
      );
  };
  await turnOver();
  await idle.readUntil(() => idle.messages.length === 4);
  const resumed = new OpenWatch(cluster.anyNode, { ...rangeOf('shop', 'idle'), resumeToken: idle.token });
  await resumed.readUntil(() => resumed.messages.length > 0);
  await turnOver();
  await cluster.put('n1', 'shop:idle', 'x');
  for (const watch of [idle, resumed]) {
    await watch.reports({ idle: 'x' });
    expect(watch.hasGap).toBe(false);
  }
});

test('a node serves as many watches as its memory budget allows', async () => {
  const settings = { memory: { budget_bytes: 192 * 2 ** 20 } };
  const cluster = await SimulatedCluster.start({ nodes: 1, replication: 1, buckets, settings });
  const watches = await open(
    cluster,
    names(1_000).map((prefix) => rangeOf('shop', prefix)),
  );
  expect(await cluster.anyNode.metrics()).toContain('kindred_watches 1000');
  await expect(open(cluster, [rangeOf('shop')])).rejects.toThrow('limit of 1,000 watches');
  await watches[0]?.close();
  await cluster.eventually(() => open(cluster, [rangeOf('shop')]));
});

test.each(['shop', 'bank'])('a listing of %s reads no tombstones', async (bucket) => {
  const cluster = await SimulatedCluster.start({ buckets, settings: noAntiEntropy });
  for (const key of names(100)) await cluster.put('n1', `${bucket}:${key}`, 'x');
  for (const key of names(100).slice(2)) await cluster.delete('n1', `${bucket}:${key}`);
  await cluster.advance(1_000);
  const reads = await recordReadsDuring(cluster, async () => {
    const [watch] = await open(cluster, [{ ...rangeOf(bucket), includeCurrent: true }]);
    expect(Object.keys(watch?.values ?? {})).toHaveLength(2);
  });
  expect(reads).toBeLessThan(20);
});

test.each(['shop', 'bank'])(
  'frequent listings of %s include the latest writes and deletions',
  async (bucket) => {
    const cluster = await SimulatedCluster.start({ nodes: 4, buckets });
    const expected: Record<string, string> = {};
    await cluster.put('n2', `${bucket}:other`, 'x');
    for (const key of names(12)) {
      await cluster.put('n2', `${bucket}:${key}`, 'x');
      expected[key] = 'x';
      if (key === 'k8') {
        await cluster.delete('n2', `${bucket}:k1`);
        delete expected['k1'];
      }
      const [watch] = await open(cluster, [{ ...rangeOf(bucket, 'k'), includeCurrent: true }]);
      expect(watch?.values).toEqual(expected);
    }
  },
);

test('watches share the reads of a change and of an expiry', async () => {
  const cluster = await SimulatedCluster.start({ buckets, settings: noAntiEntropy });
  const watches = await open(cluster, Array(50).fill(withExpiry));
  const reads = await recordReadsDuring(cluster, async () => {
    await cluster.put('n2', 'bank:a', 'x', ttl(2));
    for (const a of ['x', '(absent)']) for (const watch of watches) await watch.reports({ a });
  });
  expect(reads).toBeLessThan(40);
});

test('a watch reads an overdue key less and less often, and still reports its expiry', async () => {
  const cluster = await SimulatedCluster.start({ nodes: 1, replication: 1, buckets });
  await cluster.eventually(() => cluster.put('n1', 'bank:a', 'x', ttl(70)));
  await cluster.stop('n1');
  await cluster.advance(90_000);
  await cluster.start('n1');
  await cluster.advance(5_000);
  const sweepReads = await recordReadsDuring(cluster, () => cluster.advance(20_000));
  const [watch] = (await open(cluster, [withExpiry])) as [OpenWatch];
  await cluster.advance(5_000);
  const reads = await recordReadsDuring(cluster, () => cluster.advance(20_000));
  expect(reads - sweepReads).toBeLessThan(30);
  expect(watch.messages.flatMap(({ changes }) => changes.map(({ key }) => textOf(key?.key)))).toEqual(['a']);
  const untilMs = cluster.nowMs + 26_000;
  await watch.reports({ a: '(absent)' });
  expect(cluster.nowMs).toBeLessThan(untilMs);
});
