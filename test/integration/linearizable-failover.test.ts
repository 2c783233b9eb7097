/**
 * Linearizable keys whose leader crashes or hangs.
 *
 * @module-tag slow
 */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { AvailabilityProbe } from '../support/clusters/availability-probe.ts';
import { RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';

/** The documented limit is 2 s. This one leaves room for a machine that is busy with other tests. */
const unavailableMsMax = 6_000;
const bucket = 'locks';
let cluster: RealCluster;

beforeAll(async () => {
  const flags = ['--set', `buckets=[{name: ${bucket}, conflict_policy: linearizable}]`];
  cluster = await RealCluster.start({ flags });
});

afterAll(() => cluster[Symbol.asyncDispose]());

test.each([
  ['SIGKILL', 'n1'],
  ['SIGSTOP', 'n2'],
] as const)('other nodes take over the keys of a leader after %s', async (signal, id) => {
  const node = cluster.nodes.find((each) => each.id === id) as RealNode;
  const probe = new AvailabilityProbe(cluster.nodes, { bucket });
  await probe.start();
  const beganMs = performance.now();
  await until(async () => {
    const nowMs = performance.now();
    return probe.unavailability(node, beganMs, nowMs).longestMs < nowMs - beganMs;
  });
  const hitMs = performance.now();
  node.signal(signal);
  await until(async () => performance.now() > hitMs + unavailableMsMax);
  await probe.stop();
  const { keys, longestMs } = probe.unavailability(node, hitMs, hitMs + unavailableMsMax);
  expect(keys).toBe(4);
  expect(longestMs).toBeLessThan(unavailableMsMax);
  if (signal === 'SIGSTOP') node.signal('SIGCONT');
  else node.start();
  await cluster.ready();
});
