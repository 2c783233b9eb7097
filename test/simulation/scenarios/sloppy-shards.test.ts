/** A sloppy quorum counts each machine once, however many shards it has. */

import { expect, test } from 'vitest';
import { Handoff } from '../../../src/gen/kindred/v1/types.ts';
import { clusterId } from '../world/node-config.ts';
import { routedToShards } from '../world/shard-routing.ts';
import { at } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

test('a sloppy QUORUM write succeeds on two machines that are cut off, but not on one', async () => {
  const members = ['a', 'b', 'c', 'd'].map((id) => ({ id, host: id, shards: 2 }));
  const settings = { cluster: { id: clusterId, partitions: 32 }, members };
  const cluster = new SimulatedCluster({ nodes: 0, settings });
  const intercept = cluster.traffic.intercept.bind(cluster.traffic);
  cluster.traffic.intercept = (id, network) =>
    intercept(
      id,
      routedToShards(network, () => true),
    );
  for (const { id } of members) for (const index of [0, 1]) cluster.addMachine(`${id}-${index}`);
  await cluster.start(...cluster.ids);
  const keys = Array.from({ length: 16 }, (_, index) => `key-${index}`);
  const sloppy = at('quorum', { handoff: Handoff.HANDOFF_SLOPPY });

  await cluster.cut('a-', 'b-');
  for (const key of keys) await cluster.put('a-0', key, 'two machines', sloppy);
  await cluster.cut('a-');
  for (const key of keys)
    await expect(cluster.put('a-0', key, 'one machine', sloppy), key).rejects.toThrow('UNAVAILABLE');
});
