import { expect, test } from 'vitest';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

test('the later of two last-write-wins puts wins right after a restart', async () => {
  const cluster = await SimulatedCluster.start({
    buckets: [{ name: 'lww', conflict_policy: 'last-write-wins' }],
  });
  await cluster.restart('n1');
  for (const [first, lagging] of [
    ['n1', 'n3'],
    ['n3', 'n1'],
  ] as const) {
    const key = `lww:${first}`;
    const lag = cluster.hold(({ to }) => to === lagging);
    await cluster.put(first, key, 'old');
    await cluster.put(lagging, key, 'new');
    lag.release();
    await cluster.inSync(key);
    expect(await cluster.get('n2', key)).toEqual(['new']);
  }
});
