/** A machine that loses power resets no connections, so its peers' links still look connected when it returns. */

import { expect, test } from 'vitest';
import { clusterId } from '../world/node-config.ts';
import { at, names } from './harness/requests.ts';
import { noAntiEntropy } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

test.each([
  { monitors: 'all peers', nodes: 3 },
  { monitors: 'only some peers', nodes: 9 },
])('the first calls to a restarted machine succeed if $monitors monitor it', async ({ nodes }) => {
  const settings = {
    ...noAntiEntropy,
    cluster: { id: clusterId, partitions: 16 },
    failure_detector: { watched_max: 4 },
  };
  const cluster = await SimulatedCluster.start({ nodes, settings });
  await cluster.powerOff('n2');
  await cluster.start('n2');
  for (const via of cluster.ids)
    for (const key of names(12)) expect(await cluster.get(via, key, at('all'))).toEqual([]);
});
