/**
 * Both sides of a network partition write the same keys. After it heals, the replicas must converge, and repairs must then stop.
 */

import { NodeState } from '../../src/gen/kindred/v1/topology.ts';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { linksBetween } from '../chaos/network.ts';
import { pause } from '../chaos/program.ts';
import { bulkWrite } from './bulk-writer.ts';
import { atLeast, atMost, type Campaign, shown, speedTarget } from './campaign.ts';
import { RepairClock } from './repair-clock.ts';
import { untilInSync } from './replica-comparison.ts';
import { SurvivalCluster, waitFor } from './survival-cluster.ts';

const levelWithinMs = 60_000;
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
  defaults: { seconds: 60, keys: 10_000, rounds: 1 },
  async run({ nodes, engine, seconds, keys: count, say }) {
    const settings = [
      'hints.bytes_max=0',
      'reads.repair_chance=0',
      `anti_entropy.interval_ms=${exchangeIntervalMs}`,
    ];
    await using cluster = await SurvivalCluster.start({ nodes, engine, cuttable: true, settings });
    const few = [0, 1];
    const many = cluster.nodes.map((_, number) => number).slice(2);
    const keys = await splitKeys(cluster, few, count);
    await cluster.chaos.network.cut([...linksBetween(few, many), ...linksBetween(many, few)]);
    const startedMs = performance.now();
    say(`n1 n2 | ${many.map((number) => `n${number + 1}`).join(' ')}`);
    await untilPartitionDetected(cluster, few, many);
    await Promise.all(
      [few, many].map((side) =>
        bulkWrite({
          through: side.map((number) => cluster.node(number)),
          keys,
          makeValue: (key) => Buffer.from(`${key.toString('utf8')} as n${(side[0] as number) + 1} has it`),
          level: ConsistencyLevel.CONSISTENCY_LEVEL_ONE,
          batch: 50,
        }),
      ),
    );
    const writtenMs = performance.now() - startedMs;
    say(`${count} keys were written on both sides in ${Math.round(writtenMs / 1000)} s`);
    await pause(Math.max(0, Math.max(seconds * 1000, partitionMsMin) - writtenMs));
    const partitionMs = performance.now() - startedMs;
    const repairedBefore = await cluster.sum('kindred_comparison_repaired_keys_total');
    const clock = new RepairClock(cluster, performance.now());
    clock.start();
    await cluster.chaos.network.heal();
    await allCompared(cluster);
    say('the partition has healed and every pair has synced; checking every key');
    await untilInSync(cluster.nodes, keys, awaitedMs);
    const levelMs = await clock.stop();
    const repaired = (await cluster.sum('kindred_comparison_repaired_keys_total')) - repairedBefore;
    say(
      `all replicas were in sync after ${(levelMs / 1000).toFixed(1)} s; waiting for five more rounds of anti-entropy`,
    );
    const quiet = await roundsOfExchanges(cluster);
    return [
      shown('partition', partitionMs / 1000, 's', 1),
      shown('keys written on both sides', count),
      atLeast('keys repaired by anti-entropy', repaired, count, ''),
      speedTarget(
        atMost(
          'time from healing until all replicas were in sync',
          levelMs / 1000,
          levelWithinMs / 1000,
          's',
        ),
      ),
      shown('exchanges in the next five rounds', quiet.comparisons),
      atMost('keys repaired in the next five rounds', quiet.repaired, 0, '', 0),
    ];
  },
};

/** Returns keys that have replicas on both sides. */
async function splitKeys(
  cluster: SurvivalCluster,
  few: readonly number[],
  count: number,
): Promise<readonly Buffer[]> {
  const side = new Set(few.map((number) => cluster.node(number).id));
  const keys: Buffer[] = [];
  for (let from = 0; keys.length < count; from += locateAtOnce) {
    const some = Array.from({ length: locateAtOnce }, (_, index) => Buffer.from(`partition/${from + index}`));
    const replicas = await Promise.all(some.map((key) => cluster.replicasOf(key)));
    for (const [index, key] of some.entries()) {
      const there = (replicas[index] as readonly string[]).filter((id) => side.has(id)).length;
      if (there > 0 && there < (replicas[index] as readonly string[]).length) keys.push(key);
    }
  }
  return keys.slice(0, count);
}

/** Waits until each side has detected the partition. Until then, writes would block on unreachable nodes. */
async function untilPartitionDetected(
  cluster: SurvivalCluster,
  few: readonly number[],
  many: readonly number[],
): Promise<void> {
  const expect = (observers: readonly number[], lost: readonly number[]): Promise<unknown> =>
    Promise.all(
      observers.map((number) => {
        const observer = cluster.node(number);
        return waitFor(`${observer.id} has noticed the partition`, awaitedMs, async () => {
          const states = await cluster.statesSeenBy(observer);
          // SUSPECT is not enough, because writes are still forwarded to a suspected node.
          return lost.every((other) => states.get(cluster.node(other).id) === NodeState.NODE_STATE_FAILED);
        });
      }),
    );
  await Promise.all([expect(few, many), expect(many, few)]);
}

/** Waits until every node has completed another successful exchange with each peer. */
async function allCompared(cluster: SurvivalCluster): Promise<void> {
  const before = await equalExchanges(cluster);
  await waitFor('every pair completes an exchange', awaitedMs, async () => {
    await pause(250);
    return (await equalExchanges(cluster)).every((ended, index) => ended > (before[index] as number));
  });
}

/** Returns the number of exchanges that ended in sync, for each pair of nodes. */
async function equalExchanges(cluster: SurvivalCluster): Promise<readonly number[]> {
  const counts = await Promise.all(
    cluster.nodes.map(async (node) => {
      const samples = await cluster.metricsOf(node);
      return cluster
        .others(node)
        .map((peer) => samples.sum('kindred_comparisons_total', { peer: peer.id, outcome: 'equal' }));
    }),
  );
  return counts.flat();
}

/** Waits until every node has completed five exchanges with each peer, and returns their results. */
async function roundsOfExchanges(
  cluster: SurvivalCluster,
): Promise<{ readonly comparisons: number; readonly repaired: number }> {
  const repairs = (): Promise<number> => cluster.sum('kindred_comparison_repaired_keys_total');
  const before = await equalExchanges(cluster);
  const repairsBefore = await repairs();
  let now = before;
  await waitFor('every pair completes five more exchanges', awaitedMs, async () => {
    now = await equalExchanges(cluster);
    await pause(500);
    return now.every((ended, index) => ended - (before[index] as number) >= quietRounds);
  });
  const exchanges = now.reduce((sum, ended, index) => sum + ended - (before[index] as number), 0);
  return { comparisons: exchanges, repaired: (await repairs()) - repairsBefore };
}
