/** A drain that stops the next node as soon as all others pass `/readyz?synced`, as Kubernetes does with the chart's probe. */

import { expect, test } from 'vitest';
import { clusterId } from '../world/node-config.ts';
import { names } from './harness/requests.ts';
import { routedCluster } from './harness/routed-cluster.ts';
import { localBucket, locks } from './harness/settings.ts';
import { type ClusterOptions, SimulatedCluster } from './harness/simulated-cluster.ts';
import type { SimulatedNode } from './harness/simulated-node.ts';

const counts = ({ process }: SimulatedNode): boolean => process.node?.readiness('synced').kind === 'ready';
const slowCopies = { background: { keys_per_second: 10 } };

async function startMachines(shards: number, settings = {}): Promise<SimulatedCluster> {
  const members = ['a', 'b', 'c'].map((id) => ({ id, host: id, shards }));
  const cluster = routedCluster({
    nodes: 0,
    settings: { cluster: { id: clusterId, partitions: 32 }, members, ...settings },
  });
  for (const { id } of members)
    for (let index = 0; index < shards; index++) cluster.addMachine(`${id}-${index}`);
  await cluster.start(...cluster.ids);
  return cluster;
}

async function expectToSurviveNewDisks(
  cluster: SimulatedCluster,
  machines: readonly string[],
): Promise<void> {
  const keys = names(60);
  for (const key of keys) await cluster.put(cluster.anyNode.id, key, 'v');
  for (const machine of machines) {
    await cluster.until(() => cluster.nodes.every(counts));
    const nodes = cluster.select(machine);
    for (const node of nodes) node.stop();
    await cluster.until(() => nodes.every(({ process }) => !process.isRunning));
    for (const node of nodes) {
      node.disk.wipe();
      node.start();
    }
  }
  await cluster.until(() => cluster.nodes.every(counts));
  for (const key of keys) expect(await cluster.get(cluster.anyNode.id, key), key).toEqual(['v']);
}

const layouts: Record<string, ClusterOptions> = {
  'three nodes': { buckets: [locks] },
  'six nodes': { nodes: 6 },
  'two regions': { regions: { eu: 3, us: 3 }, buckets: [localBucket('default', { eu: 3, us: 3 })] },
  'one copy in each region': {
    regions: { eu: 1, us: 1, ap: 1 },
    buckets: [{ name: 'default', copies: { eu: 1, us: 1, ap: 1 } }],
  },
};

test.for(Object.keys(layouts))(
  'with %s, replacing every disk loses no key',
  { tags: 'slow' },
  async (name) => {
    const cluster = await SimulatedCluster.start({ ...layouts[name], settings: slowCopies });
    await expectToSurviveNewDisks(cluster, cluster.ids);
  },
);

test('with shards, replacing every disk loses no key', { tags: 'slow' }, async () => {
  await expectToSurviveNewDisks(await startMachines(2, slowCopies), ['a-', 'b-', 'c-']);
});

test.for(Object.entries({ ...layouts, 'two replicas': { nodes: 6, replication: 2 } }))(
  'with %s, the nodes count after they have all restarted without one',
  { tags: 'slow' },
  async ([, options]) => {
    const cluster = await SimulatedCluster.start(options);
    await cluster.stop(...cluster.ids);
    const started = cluster.nodes.slice(1);
    for (const node of started) node.start();
    await cluster.until(() => started.every(counts));
  },
);

test('the founders count although one of them never starts', async () => {
  const cluster = new SimulatedCluster({ buckets: [locks] });
  const founders = cluster.select('n1', 'n2');
  for (const node of founders) node.start();
  await cluster.until(() => founders.every(counts));
});

test('a restarted node does not count while it cannot reach a member that is up, which keeps counting', async () => {
  const cluster = await SimulatedCluster.start();
  await cluster.until(() => cluster.nodes.every(counts));
  await cluster.stop('n1');
  cluster.separate(['n1'], ['n2']);
  const n1 = cluster.node('n1');
  n1.start();
  await cluster.during(cluster.advance(30_000), 50, async () =>
    expect(cluster.nodes.map(counts)).toEqual([false, true, true]),
  );
  expect(n1.server.readiness()).toEqual({ kind: 'ready' });
  expect(n1.server.readiness('synced')).toMatchObject({ reason: 'the node has not reached n2 yet' });
  cluster.reconnect();
  await cluster.until(() => counts(n1));
});

test('a restarted node does not count until its peers can reach it', async () => {
  const cluster = await SimulatedCluster.start();
  await cluster.until(() => cluster.nodes.every(counts));
  await cluster.stop('n1');
  cluster.traffic.blockedHosts.add('n1');
  cluster.node('n1').start();
  await cluster.advance(30_000);
  expect(cluster.nodes.map(counts)).toEqual([false, true, true]);
});

test('the nodes count after they have all restarted, although one cannot dial out', async () => {
  const cluster = await SimulatedCluster.start();
  await cluster.stop(...cluster.ids);
  cluster.traffic.blockedCallers.add('n3');
  cluster.node('n3').start();
  await cluster.advance(5_000);
  const others = cluster.select('n1', 'n2');
  for (const node of others) node.start();
  await cluster.until(() => others.every(counts));
  expect(counts(cluster.node('n3'))).toBe(false);

  // Now n3 counts too, so a drain could stop n2, without which n3 has no quorum.
  cluster.traffic.blockedHosts.add('n1');
  cluster.traffic.blockedCallers.clear();
  await cluster.until(() => !counts(cluster.node('n1')));
});

test('the nodes count although one rejects them, even if they do not monitor it', {
  tags: 'slow',
}, async () => {
  const cluster = await SimulatedCluster.start({
    nodes: 9,
    settings: { failure_detector: { watched_max: 4 } },
  });
  const others = cluster.nodes.slice(0, -1);
  await cluster.stop(...cluster.ids);
  const stranger = cluster.addMachine('stranger', { node: 'n9', members: [{ id: 'n9', host: 'stranger' }] });
  cluster.traffic.intercept = (_, network) => ({
    listen: (address, accept) => network.listen(address, accept),
    dial: (address, channel) =>
      network.dial(address.host === 'n9' ? { ...address, host: 'stranger' } : address, channel),
  });
  stranger.start();
  await cluster.until(() => counts(stranger));
  for (const node of others) node.start();
  await cluster.until(() => others.every(counts));
});

test('exactly one machine is the last resort while every machine has a shard down', {
  tags: 'slow',
}, async () => {
  const cluster = await startMachines(3);
  await cluster.until(() => cluster.nodes.every(counts));
  const lastResorts = (): string[] =>
    cluster.running.flatMap(({ id, server }) => ('isLastResort' in server.readiness('synced') ? id : []));
  await cluster.kill('a-2', 'b-2');
  expect(lastResorts().filter((id) => !id.startsWith('c-'))).toEqual([]);
  await cluster.kill('c-2');
  expect(lastResorts()).toEqual(['a-0', 'a-1']);
});

test('a new store has the linearizable keys once it counts, even if only a recovery can restore its vote', async () => {
  const cluster = await SimulatedCluster.start({ nodes: 2, buckets: [locks], settings: slowCopies });
  const keys = names(40).map((key) => `locks:${key}`);
  for (const key of keys) await cluster.put('n1', key, 'v');
  for (const node of cluster.nodes) {
    await cluster.wipe(node.id);
    node.start();
    await cluster.until(() => cluster.nodes.every(counts));
  }
  await cluster.anyNode.admin.recoverCluster({ confirm: clusterId });
  for (const key of keys) expect(await cluster.eventually(() => cluster.get('n1', key))).toEqual(['v']);
});
