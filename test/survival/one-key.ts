/** One of a million keys differs on one replica. Anti-entropy must find and repair it with very little traffic. */

import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { bulkWrite } from './bulk-writer.ts';
import { atMost, type Campaign, shown } from './campaign.ts';
import { differingKeys, untilInSync } from './replica-comparison.ts';
import { SurvivalCluster, waitFor } from './survival-cluster.ts';

const exchangedBytesMax = 64 * 1024;
const awaitedMs = 600_000;
const valueBytes = 20;

export const oneKey: Campaign = {
  name: 'one-key',
  describes: 'one of 1,000,000 keys differs on one replica; the repair must exchange less than 64 KiB',
  defaults: { seconds: 0, keys: 1_000_000, rounds: 1 },
  async run({ nodes, engine, keys: count, say }) {
    const settings = ['hints.bytes_max=0', 'reads.repair_chance=0', 'anti_entropy.interval_ms=5000'];
    await using cluster = await SurvivalCluster.start({ nodes, engine, settings });
    const startedMs = performance.now();
    let reported = 0;
    await bulkWrite({
      through: cluster.nodes,
      keys: numbered(count),
      makeValue: (key) => Buffer.alloc(valueBytes, key),
      level: ConsistencyLevel.CONSISTENCY_LEVEL_ALL,
      buffered: true,
      onProgress(written) {
        if (written < reported + count / 10) return;
        reported = written;
        say(`${written} of ${count} written after ${Math.round((performance.now() - startedMs) / 1000)} s`);
      },
    });
    const loadSeconds = (performance.now() - startedMs) / 1000;
    const odd = Buffer.from(`million/${Math.floor(count / 2)}`);
    const replicas = await cluster.replicasOf(odd);
    const number = cluster.nodes.findIndex(({ id }) => id === replicas[2]);
    const victim = cluster.node(number);
    const present = replicas
      .slice(0, 2)
      .map((id) => cluster.nodes.find((node) => node.id === id) as RealNode);
    say(`${victim.id} misses a write of ${odd.toString('utf8')}, whose replicas are ${replicas.join(', ')}`);
    await victim.kill('SIGTERM');
    await bulkWrite({
      through: present,
      keys: [odd],
      makeValue: () => Buffer.from('odd'),
      level: ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM,
    });
    // The victim's own counters reset when it restarts.
    const before = await Promise.all(present.map((node) => exchangedBy(cluster, node, victim)));
    cluster.chaos.start(number);
    const backMs = performance.now();
    await victim.ready();
    const differed = await differingKeys(cluster.nodes, [odd]);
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
        const [here, there] = [
          await exchangedBy(cluster, node, victim),
          await exchangedBy(cluster, victim, node),
        ];
        return here - (before[index] as number) + there;
      }),
    );
    return [
      shown('keys', count),
      shown('time to load the keys', loadSeconds, 's', 1),
      shown('the key differed after the restart', differed === 1 ? 'yes' : 'no, already repaired'),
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
async function exchangedBy(cluster: SurvivalCluster, node: RealNode, peer: RealNode): Promise<number> {
  return (await cluster.metricsOf(node)).sum('kindred_comparison_bytes_total', { peer: peer.id });
}

async function repairs(cluster: SurvivalCluster): Promise<number> {
  return await cluster.sum('kindred_comparison_repaired_keys_total');
}

function* numbered(count: number): Generator<Buffer> {
  for (let index = 0; index < count; index++) yield Buffer.from(`million/${index}`);
}
