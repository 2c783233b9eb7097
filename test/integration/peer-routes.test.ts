/**
 * The `peers.routes` setting, on real processes.
 *
 * @module-tag slow
 */

import { createClient } from 'nice-grpc';
import { expect, test } from 'vitest';
import { ClusterServiceDefinition } from '../../src/gen/kindred/v1/cluster.ts';
import { NodeState } from '../../src/gen/kindred/v1/topology.ts';
import { quickFlags } from '../support/clusters/real-cluster.ts';
import { RegionalCluster } from '../support/clusters/regional-cluster.ts';

test('members reach each other, and a joining node reaches its seeds, only through their routes', async () => {
  const regions = { eu: 1, us: 1, ap: 1 };
  await using cluster = await RegionalCluster.start({ regions, joining: ['ap'], flags: quickFlags });
  const eu1 = cluster.node('eu1');
  const admin = createClient(ClusterServiceDefinition, eu1.channel);
  const known = async (): Promise<unknown> =>
    (await admin.getClusterStatus({})).status?.members.map(({ id }) => id);
  const stateOfUs1 = async (): Promise<unknown> =>
    (await eu1.topology.getTopology({})).topology?.nodes.find(({ id }) => id === 'us1')?.state;

  cluster.node('ap1').start();
  await expect.poll(known, { interval: 100 }).toContain('ap1');
  expect(cluster.wan.link('ap', 'eu').bytes).toBeGreaterThan(0);

  cluster.wan.cut('us');
  await expect.poll(stateOfUs1, { interval: 100 }).toBe(NodeState.NODE_STATE_FAILED);
  cluster.wan.heal();
  await expect.poll(stateOfUs1, { interval: 100 }).toBe(NodeState.NODE_STATE_UP);
});
