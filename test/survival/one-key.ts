/** One of a million keys differs on one replica. Anti-entropy must find and repair it with very little traffic. */

import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { atMost, type Campaign, shown } from '../campaign/campaign.ts';
import { metricSum, replicasOf, startCluster } from '../campaign/campaign-cluster.ts';
import type { RealCluster, RealNode } from '../support/clusters/real-cluster.ts';
import { waitFor } from '../support/clusters/until.ts';
import { bulkWrite, numberedKeys, progress } from './bulk-writer.ts';
import { isInSync, untilInSync } from './replica-comparison.ts';

const exchangedBytesMax = 64 * 1024;
const awaitedMs = 600_000;
const valueBytes = 20;

export const oneKey: Campaign = {
  name: 'one-key',
  describes: 'one of 1,000,000 keys differs on one replica; the repair must exchange less than 64 KiB',
  defaults: { keys: 1_000_000 },
  async run(options) {
    const { keys: count, say } = options;
    const settings = ['hints.bytes_max=0', 'reads.repair_chance=0', 'anti_entropy.interval_ms=5000'];
    await using cluster = await startCluster(options, { settings });
    const startedMs = performance.now();
    await bulkWrite({
      through: cluster.nodes,
      keys: numberedKeys('million', count),
      makeValue: (key) => Buffer.alloc(valueBytes, key),
      level: ConsistencyLevel.CONSISTENCY_LEVEL_ALL,
      buffered: true,
      onProgress: progress(say, count),
    });
    const loadSeconds = (performance.now() - startedMs) / 1000;
    const odd = Buffer.from(`million/${Math.floor(count / 2)}`);
    const replicas = await replicasOf(cluster, odd);
    const victim = cluster.node(replicas[2] as string);
    const present = replicas.slice(0, 2).map((id) => cluster.node(id));
    say(`${victim.id} misses a write of ${odd.toString('utf8')}, whose replicas are ${replicas.join(', ')}`);
    await victim.kill('SIGTERM');
    await bulkWrite({ through: present, keys: [odd], makeValue: () => Buffer.from('odd') });
    // The victim's own counters reset when it restarts.
    const before = await Promise.all(present.map((node) => exchangedBy(node, victim)));
    victim.start();
    const backMs = performance.now();
    await victim.ready();
    const differed = !(await isInSync(cluster.nodes, odd, 0));
    await untilInSync(cluster.nodes, [odd], awaitedMs);
    const levelMs = performance.now() - backMs;
    // Bytes are counted when an exchange completes.
    await waitFor(
      'the exchange that repaired the key has completed',
      awaitedMs,
      async () => (await repairs(cluster)) > 0,
    );
    const perPair = await Promise.all(
      present.map(async (node, index) => {
        const [here, there] = [await exchangedBy(node, victim), await exchangedBy(victim, node)];
        return here - (before[index] as number) + there;
      }),
    );
    return [
      shown('keys', count),
      shown('time to load the keys', loadSeconds, 's', 1),
      shown('the key differed after the restart', differed ? 'yes' : 'no, already repaired'),
      shown('time from restart until the repair', levelMs / 1000, 's', 1),
      shown('keys repaired by anti-entropy', await repairs(cluster)),
      ...perPair.map((bytes, index) =>
        atMost(
          `exchanged between ${(present[index] as RealNode).id} and ${victim.id} until then`,
          bytes,
          exchangedBytesMax,
          'bytes',
          0,
        ),
      ),
    ];
  },
};

/** Returns the bytes sent in both directions by the anti-entropy exchanges that `node` started with `peer`. */
async function exchangedBy(node: RealNode, peer: RealNode): Promise<number> {
  return (await node.metrics()).sum('kindred_comparison_bytes_total', { peer: peer.id });
}

async function repairs(cluster: RealCluster): Promise<number> {
  return await metricSum(cluster, 'kindred_comparison_repaired_keys_total');
}
