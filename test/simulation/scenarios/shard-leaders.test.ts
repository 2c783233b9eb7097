/** The preferred leaders of a cluster with shards. */

import { expect, test } from 'vitest';
import { stableClassOf } from '../../../src/core/layout/owner-class.ts';
import { recordKeyOf } from '../../../src/core/layout/record-key.ts';
import { partitionOf, tokenOf } from '../../../src/core/layout/token.ts';
import { clusterId } from '../world/node-config.ts';
import { routedToShards } from '../world/shard-routing.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const partitions = 32;

test('the shard that the placement lists first leads each partition', { tags: 'slow' }, async () => {
  const members = ['a', 'b', 'c'].map((id) => ({ id, host: id, shards: 2 }));
  const buckets = [{ name: 'locks', conflict_policy: 'linearizable' }];
  const cluster = new SimulatedCluster({
    nodes: 0,
    settings: { cluster: { id: clusterId, partitions }, members, buckets },
  });
  const intercept = cluster.traffic.intercept.bind(cluster.traffic);
  cluster.traffic.intercept = (id, network) =>
    intercept(
      id,
      routedToShards(network, (host) => !/\d$/.test(host)),
    );
  for (const { id } of members) for (const index of [0, 1]) cluster.addMachine(`${id}-${index}`);
  await cluster.start(...cluster.ids);
  const nodes = cluster.running.map(({ server }) => server.parts);
  const [{ layout }] = nodes as [(typeof nodes)[number]];
  const [bucket] = layout.map.present.buckets.filter(({ name }) => name === 'locks');
  const ownerClass = stableClassOf(bucket as NonNullable<typeof bucket>);
  const keys = Array.from({ length: 100 }, (_, index) => `key-${index}`).map((name) => {
    const token = tokenOf(layout.hash64, recordKeyOf('locks', Buffer.from(name)));
    return { name: `locks:${name}`, ownerClass, partition: partitionOf(token, partitions) };
  });
  const leaders = (): string[] =>
    keys.map((key) =>
      nodes
        .filter((node) => node.leaders.of(key).present !== undefined)
        .map(({ self }) => self)
        .join(),
    );
  const plain = layout.placementFor(ownerClass);
  const [firsts, evened] = [plain, plain.withLeadersFirst()].map((placement) =>
    keys.map(({ partition }) => placement.replicas(partition)[0]),
  );
  expect(evened).not.toEqual(firsts);

  for (const { name } of keys) await cluster.eventually(() => cluster.put('a-0', name, name));
  await cluster.advance(5_000);
  for (const { name } of keys) expect(await cluster.get('b-1', name)).toEqual([name]);
  expect(leaders()).toEqual(evened);
  const {
    nodes: listed,
    homes,
    firstLeads,
  } = await cluster.node('b-0').topology.getPlacement({ bucket: 'locks' });
  expect(firstLeads).toBe(true);
  expect(keys.map(({ partition }) => listed[homes[3 * partition] as number]?.id)).toEqual(evened);
});
