/** Tombstone collection reads what is due, and not everything that has a TTL. */

import { expect, onTestFinished, test, vi } from 'vitest';
import { TombstoneStore } from '../../../src/storage/stores/tombstone-store.ts';
import { names, ttl } from './harness/requests.ts';
import { locks, shortGrace } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

test('keys with a long TTL are left alone until they expire, also after a crash', async () => {
  const cluster = await SimulatedCluster.start({
    nodes: 1,
    buckets: [{ name: 'default' }, locks],
    settings: shortGrace,
  });
  const stored = (): number => cluster.node('n1').disk.recordsNow().length;
  for (const key of [...names(200), 'locks:a']) await cluster.put('n1', key, 'v', ttl(90));
  await cluster.kill('n1');
  await cluster.start('n1');
  await cluster.advance(35_000);

  const page = vi.spyOn(TombstoneStore.prototype, 'page');
  onTestFinished(() => page.mockRestore());
  await cluster.advance(10_000);
  expect(page).toHaveBeenCalledTimes(0);

  await cluster.delete('n1', 'k0');
  await cluster.until(() => stored() === 200);
  expect(new Set(page.mock.calls.map(([, , partition]) => partition)).size).toBe(1);
  await cluster.advance(40_000);
  await cluster.until(() => stored() === 0);
});
