/** The writes that wait for a slow disk count against its free space. */

import { expect, test } from 'vitest';
import { names } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const kib = 1_024;

test('a node does not queue more writes than its disk has room for', async () => {
  const cluster = await SimulatedCluster.start({ settings: { storage: { reserve_bytes: 64 * kib } } });
  const { disk, process } = cluster.node('n1');
  const overflows: string[] = [];
  const onOverflow = (problem: string): number => overflows.push(problem);
  disk.limit({ bytes: 128 * kib, writeBufferBytes: 8 * kib, onOverflow });
  await cluster.advance(1_000);

  disk.hold();
  for (const key of names(50)) await cluster.put('n2', key, 'v'.repeat(4 * kib));
  disk.release();
  await cluster.advance(2_000);

  expect(overflows).toEqual([]);
  expect(process.restarts).toBe(0);
  expect(cluster.node('n1').alarms).toContain('the disk of n1 is almost full');
});
