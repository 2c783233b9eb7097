/** A node that has lost its quorum ends its streams, so that clients resume them on another node. */

import { expect, test } from 'vitest';
import { ErrorReason } from '../../../src/gen/kindred/v1/types.ts';
import { OpenWatch, rangeOf, type WatchRequest } from './harness/open-watch.ts';
import { at, keyOf, names, textOf } from './harness/requests.ts';
import { localBucket, locks } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const all = rangeOf('default');
const noQuorum = { detail: { reason: ErrorReason.ERROR_REASON_NOT_ENOUGH_REPLICAS } };

function keyWatch(key: string): WatchRequest {
  return { target: { $case: 'key', value: keyOf(key) } };
}

function levelOf(level: Parameters<typeof at>[0]): WatchRequest {
  return { consistency: at(level).options.strength.value };
}

/** Reads until the node ends the watch for lack of a quorum, and returns how long that took. */
async function endsAfterMs(cluster: SimulatedCluster, watch: OpenWatch): Promise<number> {
  const fromMs = cluster.nowMs;
  await expect(watch.readUntil(() => cluster.nowMs - fromMs > 30_000)).rejects.toMatchObject(noQuorum);
  return cluster.nowMs - fromMs;
}

test.each([
  ['a bucket', all, 'k'],
  ['a key', keyWatch('k'), 'k'],
  ['a linearizable bucket', rangeOf('locks'), 'locks:k'],
])('a watch of %s leaves a node that is cut off, and misses no change', async (_, target, key) => {
  const cluster = await SimulatedCluster.start({ buckets: [locks] });
  const request = { ...target, includeCurrent: true };
  const first = await OpenWatch.synced(cluster.node('n3'), request);
  const cutMs = cluster.nowMs;
  cluster.separate(['n3'], ['n1', 'n2']);
  await endsAfterMs(cluster, first);
  await cluster.put('n1', key, 'new');

  const resumed = { ...request, resumeToken: first.token };
  expect(await endsAfterMs(cluster, new OpenWatch(cluster.node('n3'), resumed))).toBeLessThan(100);
  await new OpenWatch(cluster.node('n1'), resumed).reports({ k: 'new' });
  expect(cluster.nowMs - cutMs).toBeLessThan(7_000);

  await cluster.heal();
  await new OpenWatch(cluster.node('n3'), resumed).reports({ k: 'new' });
});

test('neither a brief interruption nor the loss of a minority ends a watch', async () => {
  const cluster = await SimulatedCluster.start();
  const watch = await OpenWatch.synced(cluster.node('n3'), all);
  cluster.separate(['n3'], ['n1', 'n2']);
  await cluster.advance(4_000);
  await cluster.heal();
  await cluster.kill('n1');
  await cluster.advance(10_000);
  await cluster.restart('n2');
  await cluster.put('n2', 'k', 'v');
  await watch.reports({ k: 'v' });
});

test.each(['cut off', 'alone'])('a node that starts %s ends its watches', async (how) => {
  const cluster = await SimulatedCluster.start();
  await cluster.kill(...(how === 'alone' ? cluster.ids : ['n3']));
  if (how === 'cut off') cluster.separate(['n3'], ['n1', 'n2']);
  await cluster.restart('n3');
  expect(await endsAfterMs(cluster, new OpenWatch(cluster.node('n3'), all))).toBeLessThan(7_000);
});

test('watches end over about a second', async () => {
  const cluster = await SimulatedCluster.start();
  for (const key of names(40)) await OpenWatch.synced(cluster.node('n3'), keyWatch(key));
  const open = async (): Promise<number> =>
    Number(/^kindred_watches (\d+)/m.exec(await cluster.node('n3').metrics())?.[1]);
  cluster.separate(['n3'], ['n1', 'n2']);
  await cluster.until(async () => (await open()) < 40);
  expect(await open()).toBeGreaterThan(20);
  await cluster.advance(1_200);
  expect(await open()).toBe(0);
});

test('a watch of one key needs only the quorum of that key', async () => {
  const cluster = await SimulatedCluster.start({ nodes: 5 });
  const replicas = await cluster.replicas('k');
  const via = replicas[0] as string;
  const key = await OpenWatch.synced(cluster.node(via), keyWatch('k'));
  const range = await OpenWatch.synced(cluster.node(via), all);
  await cluster.kill(...cluster.ids.filter((id) => !replicas.includes(id)));
  await endsAfterMs(cluster, range);
  await cluster.advance(2_000);
  await cluster.put(via, 'k', 'v');
  await key.reports({ k: 'v' });
});

test('a watch at LOCAL_QUORUM outlasts the loss of another region', async () => {
  const buckets = [localBucket('default', { eu: 2, us: 1 })];
  const cluster = await SimulatedCluster.start({ regions: { eu: 2, us: 1 }, buckets });
  const open = (level: Parameters<typeof at>[0]) =>
    OpenWatch.synced(cluster.node('eu1'), { ...all, ...levelOf(level) });
  const [local, quorum, each] = [await open('local-quorum'), await open('quorum'), await open('each-quorum')];
  await cluster.cut('us');
  await endsAfterMs(cluster, each);
  await cluster.advance(2_000);
  await cluster.put('eu2', 'k', 'v');
  for (const watch of [local, quorum]) await watch.reports({ k: 'v' });
});

test('the last node serves a watch at ONE for a few seconds at a time', async () => {
  const cluster = await SimulatedCluster.start({ nodes: 2 });
  const request = { ...all, ...levelOf('one') };
  const first = await OpenWatch.synced(cluster.node('n1'), request);
  await cluster.kill('n2');
  await endsAfterMs(cluster, first);
  await cluster.put('n1', 'k', 'v', at('one'));

  const second = new OpenWatch(cluster.node('n1'), { ...request, resumeToken: first.token });
  await second.reports({ k: 'v' });
  expect(second.hasGap).toBe(false);
  expect(await endsAfterMs(cluster, second)).toBeGreaterThan(4_000);

  // The current values need a quorum, so the node must not promise them.
  const listing = new OpenWatch(cluster.node('n1'), { ...request, includeCurrent: true });
  await expect(listing.readUntil(() => false)).rejects.toThrow('reaches only 1 of the 2 replicas');
  expect(listing.messages).toEqual([]);
});

test('a node that is cut off ends a topology stream, but always reports the topology first', async () => {
  const cluster = await SimulatedCluster.start();
  const countMessages = async (): Promise<number> => {
    let count = 0;
    const read = async (): Promise<void> => {
      for await (const _ of cluster.node('n3').topology.watchTopology({})) count++;
    };
    await expect(read()).rejects.toMatchObject(noQuorum);
    return count;
  };
  cluster.separate(['n3'], ['n1', 'n2']);
  expect(await countMessages()).toBeGreaterThan(1);
  expect(await countMessages()).toBeGreaterThan(0);
});

test('a node that is cut off rejects a lock waiter', async () => {
  const cluster = await SimulatedCluster.start({ buckets: [locks] });
  await cluster.cut('n3');
  await cluster.advance(3_000);
  const waiting = cluster.node('n3').keyValue.waitForLock({ key: keyOf('locks:k'), waiterId: 'w' });
  await expect(waiting[Symbol.asyncIterator]().next()).rejects.toMatchObject(noQuorum);
});

test('a node behind an MTU black hole ends its watches', async () => {
  const cluster = await SimulatedCluster.start();
  const watch = await OpenWatch.synced(cluster.node('n3'), all);
  cluster.traffic.blackHoles.add('n3');
  await Promise.allSettled([cluster.put('n3', 'k', 'v'.repeat(4_000))]);
  await endsAfterMs(cluster, watch);
});

test.each([
  ['everyone', 7_000],
  ['the other replicas', 12_000],
])('a healthy node stops following a replica that is cut off from %s', async (from, withinMs) => {
  const cluster = await SimulatedCluster.start({ nodes: 4 });
  const replicas = await cluster.replicas('k');
  const via = cluster.ids.find((id) => !replicas.includes(id)) as string;
  const watch = await OpenWatch.synced(cluster.node(via), { ...keyWatch('k'), includeCurrent: true });
  const followed = replicas.find((id) => textOf(watch.token).includes(id)) as string;
  const others = replicas.filter((id) => id !== followed);
  cluster.separate([followed], from === 'everyone' ? [via, ...others] : others);
  const cutMs = cluster.nowMs;
  await cluster.put(others[0] as string, 'k', 'v');
  await watch.readUntil(() => watch.values['k'] === 'v' || cluster.nowMs - cutMs > 30_000);
  expect(cluster.nowMs - cutMs).toBeLessThan(withinMs);
});
