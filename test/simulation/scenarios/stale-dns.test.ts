// @module-tag slow

/** Nodes keep their host names, but restart at new IP addresses, while DNS still has the old ones. */

import { expect, test } from 'vitest';
import { nodeId } from '../../../src/core/identity.ts';
import { routedToShards } from '../world/shard-routing.ts';
import { SimulatedDns } from '../world/simulated-dns.ts';
import { at } from './harness/requests.ts';
import { type ClusterOptions, SimulatedCluster } from './harness/simulated-cluster.ts';

function clusterWithDns(options?: ClusterOptions): { cluster: SimulatedCluster; dns: SimulatedDns } {
  const cluster = new SimulatedCluster(options);
  const dns = new SimulatedDns((host) => host.replace(/-\d+$/, ''));
  cluster.traffic.intercept = (id, network) =>
    dns.wrap(
      id,
      routedToShards(network, (host) => host === 'a'),
    );
  return { cluster, dns };
}

async function started(): Promise<ReturnType<typeof clusterWithDns>> {
  const { cluster, dns } = clusterWithDns();
  await cluster.start(...cluster.ids);
  await cluster.advance(3_000);
  return { cluster, dns };
}

/** Starts a node, and returns how long the cluster takes to connect all its nodes. */
async function startMs(cluster: SimulatedCluster, id: string): Promise<number> {
  const sinceMs = cluster.nowMs;
  await cluster.start(id);
  return cluster.nowMs - sinceMs;
}

function processSeenBy(cluster: SimulatedCluster, observer: string, id: string): number | undefined {
  return cluster.node(observer).server.parts.peers.processOf(id)?.replicaId;
}

const storeOf = (cluster: SimulatedCluster, id: string): number =>
  cluster.node(id).server.parts.store.identity.replicaId;

test.each(['drops packets', 'is missing', 'belongs to another member'])(
  'all nodes move one after another, while the address in DNS %s',
  async (record) => {
    const { cluster, dns } = await started();
    for (const [index, id] of cluster.ids.entries()) {
      await cluster.stop(id);
      dns.move(id);
      if (record === 'is missing') dns.staleRecords.set(id, undefined);
      if (record === 'belongs to another member')
        dns.staleRecords.set(id, dns.addressOf(`n${((index + 2) % 3) + 1}`));
      expect(await startMs(cluster, id)).toBeLessThan(1_500);
      for (const via of cluster.ids) await cluster.put(via, `${id} ${via}`, 'v', at('all'));
    }
  },
);

test('a node that also has a new peer port is reached before DNS has its address', async () => {
  const { cluster, dns } = await started();
  await cluster.stop('n1');
  dns.move('n1');
  const members = cluster.ids.map((id) => ({ id, host: id, peer_port: id === 'n1' ? 7501 : 7500 }));
  cluster.node('n1').configure({ members });
  expect(await startMs(cluster, 'n1')).toBeLessThan(5_000);
  await cluster.put('n2', 'key', 'v', at('all'));
});

test('two nodes that have both moved find each other through a third, even with an empty disk', async () => {
  const { cluster, dns } = await started();
  await cluster.stop('n1', 'n2');
  await cluster.wipe('n2');
  dns.move('n1');
  dns.move('n2');
  await cluster.start('n1', 'n2');
  await cluster.put('n2', 'key', 'v', at('all'));
});

test('the shards of a machine that has moved find each other', async () => {
  const members = [{ id: 'a', host: 'a', shards: 2 }, ...['n1', 'n2'].map((id) => ({ id, host: id }))];
  const { cluster, dns } = clusterWithDns({ nodes: 2, settings: { members } });
  for (const id of ['a-0', 'a-1']) cluster.addMachine(id);
  await cluster.start(...cluster.ids);
  await cluster.stop('a-0', 'a-1');
  dns.move('a');
  await cluster.start('a-0', 'a-1');
});

test('a learned address that is stale or translated does not hide a good name', async () => {
  const { cluster, dns } = await started();
  await cluster.stop('n3');
  dns.move('n3');
  await cluster.start('n3');

  await cluster.stop('n3');
  dns.move('n3');
  dns.staleRecords.clear();
  dns.translated.add('n3');
  expect(await startMs(cluster, 'n3')).toBeLessThan(1_500);
});

test('DNS catches up without interrupting a connection', async () => {
  const { cluster, dns } = await started();
  await cluster.stop('n3');
  dns.move('n3');
  await cluster.start('n3');
  const { counters } = cluster.node('n1').server.parts.peers.link(nodeId('n3'));
  const { disconnects } = counters;

  dns.staleRecords.clear();
  await cluster.advance(6_000);
  expect(counters.disconnects).toBe(disconnects);
  await cluster.restart('n1');
  expect(cluster.node('n1').server.parts.peers.copies.learnedAddressOf('n3')).toBeUndefined();
});

test('a copy of a disk does not use the addresses that its original has learned', async () => {
  const { cluster, dns } = await started();
  await cluster.stop('n3');
  dns.move('n3');
  await cluster.start('n3');
  await cluster.stop('n1');
  const { disk } = cluster.node('n1');
  const copy = disk.copy();
  const learned = (): string | undefined =>
    cluster.node('n1').server.parts.peers.copies.learnedAddressOf('n3');
  await cluster.start('n1');
  expect(learned()).toBe(dns.addressOf('n3'));

  await cluster.stop('n1');
  disk.restore(copy, { keepsMarks: false });
  await cluster.start('n1');
  expect(learned()).toBeUndefined();
});

test('a second process with the same name gets requests only while the name leads nowhere', async () => {
  const { cluster } = await started();
  const second = cluster.addMachine('second', { node: 'n3' });
  second.start();
  await cluster.eventually(() => second.server);
  const expectOriginal = async (): Promise<void> => {
    const secondStore = storeOf(cluster, 'second');
    await cluster.during(cluster.advance(10_000), 20, async () =>
      expect(processSeenBy(cluster, 'n1', 'n3')).not.toBe(secondStore),
    );
  };
  await expectOriginal();

  cluster.node('n3').kill();
  await cluster.until(() => processSeenBy(cluster, 'n1', 'n3') === storeOf(cluster, 'second'));
  cluster.node('n3').start();
  await cluster.until(() => processSeenBy(cluster, 'n1', 'n3') === storeOf(cluster, 'n3'));
  await expectOriginal();
});
