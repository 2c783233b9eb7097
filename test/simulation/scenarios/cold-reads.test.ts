/** A request that needs a record from a slow disk waits for it without holding up other requests. */

import { expect, test } from 'vitest';
import { WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { at } from './harness/requests.ts';
import { locks } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

/** Starts a cluster in which n1 has cached only the key `cached`, and its disk doesn't finish any read. */
async function startWithHeldReads(): Promise<SimulatedCluster> {
  const cluster = await SimulatedCluster.start({ buckets: [{ name: 'default' }, locks] });
  await cluster.put('n1', 'cached', 'milk', at('all'));
  cluster.node('n1').rarePaths['reads-seem-slow'] = 100;
  cluster.node('n1').disk.holdPrefetches();
  return cluster;
}

test('a cached key is served while gets, puts, peers and linearizable keys wait for the disk', async () => {
  const cluster = await startWithHeldReads();
  let finished = 0;
  const cold = [
    cluster.get('n1', 'a'),
    cluster.put('n1', 'b', 'tea'),
    cluster.get('n2', 'c', at('all')),
    cluster.put('n2', 'd', 'tea', at('all')),
    cluster.put('n1', 'locks:e', 'tea'),
  ].map((call) => call.then(() => finished++));
  await cluster.advance(200);
  expect(await cluster.get('n1', 'cached', at('all'))).toEqual(['milk']);
  expect(finished).toBe(0);

  cluster.node('n1').disk.releasePrefetches();
  await Promise.all(cold);
  expect(await cluster.get('n3', 'b')).toEqual(['tea']);
});

test('a put that is still waiting for the disk at its deadline is never applied', async () => {
  const cluster = await startWithHeldReads();
  await expect(cluster.put('n1', 'late', 'tea')).rejects.toMatchObject({
    detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED },
  });
  cluster.node('n1').disk.releasePrefetches();
  expect(await cluster.get('n1', 'late', at('all'))).toEqual([]);
});
