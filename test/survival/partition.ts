/**
 * Both sides of a network partition write the same keys. After it heals, the replicas must converge, and repairs must then stop.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { atLeast, atMost, type Campaign, none, shown, speedTarget } from '../campaign/campaign.ts';
import { cuttableNetwork, metricSum, replicasOf, startCluster } from '../campaign/campaign-cluster.ts';
import { linksBetween } from '../chaos/network.ts';
import type { RealCluster } from '../support/clusters/real-cluster.ts';
import { waitFor } from '../support/clusters/until.ts';
import { bulkWrite } from './bulk-writer.ts';
import { RepairClock } from './repair-clock.ts';
import { untilInSync } from './replica-comparison.ts';
import { untilFailed } from './state-watch.ts';

const syncSecondsMax = 60;
const awaitedMs = 300_000;
const exchangeIntervalMs = 5_000;
const quietRounds = 5;
const locateAtOnce = 32;
/**
 * Writes sent on a connection that predates the cut still arrive if the partition heals before the receiver closes that connection.
 * Closing takes up to ten seconds for the next ping and five for its timeout (`src/peer-link/grpc-network.ts`), plus slack for a
 * busy machine. A shorter partition would test TCP retransmission instead of anti-entropy.
 */
const partitionMsMin = 20_000;

export const partition: Campaign = {
  name: 'partition',
  describes:
    'both sides of a 60 s partition write 10,000 keys with hints disabled; replicas must converge within 60 s and then stay idle',
  defaults: { seconds: 60, keys: 10_000 },
  async run(options) {
    const { seconds, keys: count, say } = options;
    const settings = [
      'hints.bytes_max=0',
      'reads.repair_chance=0',
      `anti_entropy.interval_ms=${exchangeIntervalMs}`,
    ];
    await using network = await cuttableNetwork(options);
    await using cluster = await startCluster(options, { network, settings });
    const few = [0, 1];
    const many = cluster.nodes.map((_, number) => number).slice(2);
    const keys = await splitKeys(cluster, few, count);
    await network.cut([...linksBetween(few, many), ...linksBetween(many, few)]);
    const startedMs = performance.now();
    say(`n1 n2 | ${many.map((number) => `n${number + 1}`).join(' ')}`);
    const [near, far] = [cluster.nodes.slice(0, few.length), cluster.nodes.slice(few.length)];
    // Writes block on an unreachable node until it is FAILED, because they are still forwarded to a suspected one.
    await Promise.all([untilFailed(near, far, awaitedMs), untilFailed(far, near, awaitedMs)]);
    await Promise.all(
      [near, far].map((side) =>
        bulkWrite({
          through: side,
          keys,
          makeValue: (key) => Buffer.from(`${key.toString('utf8')} as ${side[0]?.id} has it`),
          level: ConsistencyLevel.CONSISTENCY_LEVEL_ONE,
          batch: 50,
        }),
      ),
    );
    const writtenMs = performance.now() - startedMs;
    say(`${count} keys were written on both sides in ${Math.round(writtenMs / 1000)} s`);
    await sleep(Math.max(0, Math.max(seconds * 1000, partitionMsMin) - writtenMs));
    const partitionMs = performance.now() - startedMs;
    const repairedBefore = await metricSum(cluster, 'kindred_comparison_repaired_keys_total');
    await using clock = new RepairClock(cluster);
    await network.heal();
    await roundsOfExchanges(cluster, 1);
    say('the partition has healed and every pair has synced; checking every key');
    await untilInSync(cluster.nodes, keys, awaitedMs);
    const levelMs = await clock.stop();
    const repaired = (await metricSum(cluster, 'kindred_comparison_repaired_keys_total')) - repairedBefore;
    say(
      `all replicas were in sync after ${(levelMs / 1000).toFixed(1)} s; waiting for five more rounds of anti-entropy`,
    );
    const quiet = await roundsOfExchanges(cluster, quietRounds);
    return [
      shown('partition', partitionMs / 1000, 's', 1),
      shown('keys written on both sides', count),
      atLeast('keys repaired by anti-entropy', repaired, count),
      speedTarget(
        atMost('time from healing until all replicas were in sync', levelMs / 1000, syncSecondsMax, 's'),
      ),
      shown('exchanges in the next five rounds', quiet.comparisons),
      none('keys repaired in the next five rounds', quiet.repaired),
    ];
  },
};

/** Returns keys that have replicas on both sides. */
async function splitKeys(
  cluster: RealCluster,
  few: readonly number[],
  count: number,
): Promise<readonly Buffer[]> {
  const side = new Set(few.map((number) => cluster.node(number).id));
  const keys: Buffer[] = [];
  for (let from = 0; keys.length < count; from += locateAtOnce) {
    const some = Array.from({ length: locateAtOnce }, (_, index) => Buffer.from(`partition/${from + index}`));
    const replicas = await Promise.all(some.map((key) => replicasOf(cluster, key)));
    for (const [index, key] of some.entries()) {
      const there = (replicas[index] as readonly string[]).filter((id) => side.has(id)).length;
      if (there > 0 && there < (replicas[index] as readonly string[]).length) keys.push(key);
    }
  }
  return keys.slice(0, count);
}

/** Returns the number of exchanges that ended in sync, for each pair of nodes. */
async function equalExchanges(cluster: RealCluster): Promise<readonly number[]> {
  const counts = await Promise.all(
    cluster.nodes.map(async (node) => {
      const samples = await node.metrics();
      return cluster
        .others(node)
        .map((peer) => samples.sum('kindred_comparisons_total', { peer: peer.id, outcome: 'equal' }));
    }),
  );
  return counts.flat();
}

/** Waits until every node has completed this many more exchanges with each peer, and returns their results. */
async function roundsOfExchanges(
  cluster: RealCluster,
  rounds: number,
): Promise<{ readonly comparisons: number; readonly repaired: number }> {
  const repairs = (): Promise<number> => metricSum(cluster, 'kindred_comparison_repaired_keys_total');
  const before = await equalExchanges(cluster);
  const repairsBefore = await repairs();
  let now = before;
  await waitFor(`every pair completes ${rounds} more exchanges`, awaitedMs, async () => {
    now = await equalExchanges(cluster);
    await sleep(500);
    return now.every((ended, index) => ended - (before[index] as number) >= rounds);
  });
  const exchanges = now.reduce((sum, ended, index) => sum + ended - (before[index] as number), 0);
  return { comparisons: exchanges, repaired: (await repairs()) - repairsBefore };
}
