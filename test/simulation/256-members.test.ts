/** The largest supported cluster. This takes minutes, so only the nightly run includes it. */

import { setFlagsFromString } from 'node:v8';
import { expect, test } from 'vitest';
import { SimulatedCluster } from './scenarios/harness/simulated-cluster.ts';
import { clusterId } from './world/node-config.ts';

const nodes = 256;

// The handshakes allocate gigabytes of buffers. By default, V8 would collect the whole heap after every few of them.
setFlagsFromString('--external-memory-accounted-in-global-limit');

test('256 members raise no alarm in five minutes', {
  tags: ['slow', 'scale'],
  timeout: 1_500_000,
}, async () => {
  // Few partitions, heartbeats and gossip rounds keep the run short. Anti-entropy schedules every peer at its default interval.
  const settings = {
    // With fewer partitions, some members would own none.
    cluster: { id: clusterId, partitions: 512 },
    failure_detector: { watched_max: 4 },
    heartbeat: { interval_ms: 1_000 },
    gossip: { interval_ms: 10_000 },
    anti_entropy: {},
  };
  const cluster = new SimulatedCluster({ nodes, settings });
  for (const node of cluster.nodes) node.start();
  for (let step = 0; step < 15; step++) {
    await cluster.advance(20_000);
    // The harness records every call, which would fill the heap.
    cluster.traffic.calls.length = 0;
    expect(cluster.nodes.flatMap(({ id, alarms }) => (alarms === '' ? [] : `${id}: ${alarms}`))).toEqual([]);
  }
  // Every node has several peers that share its partitions, and each is due about 30 times.
  expect(Math.min(...cluster.nodes.map((node) => node.gauge('comparisons')))).toBeGreaterThan(25);
  const { members } = await cluster.anyNode.diagnostic.getClusterHealth({});
  expect(members.filter(({ error }) => error === undefined)).toHaveLength(nodes);
});
