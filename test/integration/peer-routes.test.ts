/**
 * The `peers.routes` setting, on real processes.
 *
 * @module-tag slow
 */

import { expect, test } from 'vitest';
import { NodeState } from '../../src/gen/kindred/v1/topology.ts';
import { quickFlags, RealCluster } from '../support/clusters/real-cluster.ts';

test('members reach each other, and a joining node reaches its seeds, only through their routes', async () => {
  const regions = { eu: 1, us: 1, ap: 0 };
  await using cluster = await RealCluster.start({ regions, flags: quickFlags });
  const eu1 = cluster.node('eu1');
  const known = async (): Promise<unknown> => (await eu1.clusterStatus()).members.map(({ id }) => id);
  const stateOfUs1 = async (): Promise<unknown> =>
    (await eu1.topology.getTopology({})).topology?.nodes.find(({ id }) => id === 'us1')?.state;

  await cluster.join(eu1, 'ap1', 'ap');
  await expect.poll(known, { interval: 100 }).toContain('ap1');
  expect(cluster.wan.link('ap', 'eu').bytes).toBeGreaterThan(0);

  cluster.wan.cut('us');
  await expect.poll(stateOfUs1, { interval: 100 }).toBe(NodeState.NODE_STATE_FAILED);
  cluster.wan.heal();
  await expect.poll(stateOfUs1, { interval: 100 }).toBe(NodeState.NODE_STATE_UP);
});
