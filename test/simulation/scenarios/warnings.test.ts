/** Warnings name the risks of a cluster that works, and don't make it unhealthy. */

import { expect, test } from 'vitest';
import { warningsIn } from '../../../src/core/warning.ts';
import { locks } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

async function warningsOf(cluster: SimulatedCluster): Promise<string[]> {
  const { members } = await cluster.anyNode.diagnostic.getClusterHealth({});
  return warningsIn(members).map(({ kind, subject }) => `${kind} ${subject}`);
}

test('a cluster that has grown from one node warns until the operator follows the advice', async () => {
  const cluster = await SimulatedCluster.start({ nodes: 1, buckets: [locks] });
  expect(await warningsOf(cluster)).toEqual([]);
  await cluster.change('n1', { add: ['n2', 'n3'] });
  expect(await warningsOf(cluster)).toEqual(['single-replica locks']);
  expect(await cluster.node('n1').metrics()).toContain(
    'kindred_warning{kind="single-replica",subject="locks"} 1',
  );
  await cluster.until(() =>
    cluster.nodes.every(({ alarms, server }) => alarms === '' && server.readiness('strict').kind === 'ready'),
  );

  await cluster.node('n1').admin.deleteBucket({ name: 'locks' });
  await cluster.eventually(async () => expect(await warningsOf(cluster)).toEqual([]));
  expect(await cluster.node('n1').metrics()).not.toContain('kindred_warning{');
});
