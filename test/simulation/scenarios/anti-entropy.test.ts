/** Anti-entropy alone brings replicas in sync. Hints are off, and the scenario reads no key, because a read would repair it. */

import { expect, test } from 'vitest';
import { LongRunning_State as State } from '../../../src/gen/kindred/v1/operation.ts';
import { at, collect, names } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

test.each(['lsm', 'btree'])(
  '%s: syncs a node that missed writes, and then repairs nothing more',
  async (engine) => {
    const cluster = await SimulatedCluster.start({
      settings: { hints: { bytes_max: 0 }, storage: { engine } },
    });
    const keys = names(30);
    for (const key of keys) await cluster.put('n1', key, 'before', at('all'));
    await cluster.kill('n3');
    for (const key of keys.slice(5, 20)) await cluster.put('n1', key, 'during');
    for (const key of keys.slice(20, 25)) await cluster.delete('n1', key);
    expect(await cluster.divergent(keys)).toHaveLength(20);

    await cluster.start('n3');
    await cluster.inSync(...keys);

    // An exchange counts its repairs only when it ends, so let the exchanges in progress end first.
    const repaired = await keysRepairedAfter(cluster, 2);
    expect(await keysRepairedAfter(cluster, 10)).toEqual(repaired);

    const { operations } = cluster.node('n1');
    const { operation } = await operations.startRepair({ dryRun: true });
    const updates = await collect(operations.watchOperation({ id: operation?.id ?? '' }));
    expect(updates.at(-1)?.operation).toMatchObject({
      nodeId: 'n1',
      state: State.STATE_DONE,
      progress: 1,
      counters: { keys_differing: 0, peers_skipped: 0 },
    });
  },
);

/** Waits until each node has completed that many more exchanges, and returns how many keys each has repaired in total. */
async function keysRepairedAfter(cluster: SimulatedCluster, exchanges: number): Promise<number[]> {
  const targets = cluster.nodes.map((node) => ({ node, target: node.gauge('comparisons') + exchanges }));
  await cluster.until(() => targets.every(({ node, target }) => node.gauge('comparisons') >= target));
  return cluster.nodes.map((node) => node.gauge('keys_repaired'));
}
