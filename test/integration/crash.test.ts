/**
 * Kills, pauses and wipes real processes, and corrupts their files. `npm run crash` runs the first two tests at full size.
 *
 * @module-tag slow
 */

import { rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { ConsistencyLevel, Durability } from '../../src/gen/kindred/v1/types.ts';
import { expectCorrect } from '../campaign/expect-correct.ts';
import { flipRounds } from '../crash/flip-rounds.ts';
import { acknowledgedMore, killRounds } from '../crash/kill-rounds.ts';
import { RealCluster, type RealNode } from '../support/clusters/real-cluster.ts';
import { testWithAndWithoutShards } from '../support/clusters/with-shards.ts';
import { CrashWorkload } from '../support/crash-workload.ts';

const seed = Number(process.env['KINDRED_SEED'] ?? 1);
const workload = { writers: 24, keysPerWriter: 4 };
const quorum = ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM;
const all = ConsistencyLevel.CONSISTENCY_LEVEL_ALL;

for (const engine of ['lsm', 'btree'] as const) {
  testWithAndWithoutShards(
    `${engine}: loses no acknowledged write when one node and then all nodes are killed under load`,
    {},
    (shards) => expectCorrect(killRounds(150), { engine, seed, shards }),
  );

  test(`${engine}: a node with flipped bits in its files serves no corrupt data, and its peers repair it`, async () => {
    await expectCorrect(flipRounds({ flips: 8, batchMax: 6 }), { engine, seed });
  });
}

testWithAndWithoutShards('buffered writes survive kill -9 of all nodes', {}, async (shards) => {
  await using cluster = await RealCluster.start({ shards });
  await using writers = new CrashWorkload(cluster.nodes, {
    ...workload,
    durability: Durability.DURABILITY_BUFFERED,
  });
  writers.start();
  await acknowledgedMore(writers, 300);
  await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
  await writers.stop();
  for (const node of cluster.nodes) node.start();
  await cluster.ready();
  expect(await writers.check(cluster.nodes[1] as RealNode, quorum)).toEqual([]);
});

testWithAndWithoutShards(
  'loses no acknowledged write under load through SIGTERM, a 5 s SIGSTOP and a wiped disk',
  {},
  async (shards) => {
    await using cluster = await RealCluster.start({ shards });
    const [first, second, third] = cluster.nodes as readonly [RealNode, RealNode, RealNode];
    await using writers = new CrashWorkload(cluster.nodes, workload);
    writers.start();
    await acknowledgedMore(writers, 200);

    // The node finishes in-flight requests, rejects new ones with a reason, and exits with code 0.
    expect(await first.kill('SIGTERM')).toBe(0);
    await acknowledgedMore(writers, 100);
    first.start();
    await cluster.ready();

    // A paused node's sockets stay open, so only timeouts reveal the failure. The other nodes keep serving.
    second.signal('SIGSTOP');
    const stoppedMs = performance.now();
    writers.mark();
    await expect
      .poll(() => Math.min(writers.acknowledgedThrough(first), writers.acknowledgedThrough(third)))
      .toBeGreaterThanOrEqual(30);
    await sleep(Math.max(0, 5_000 - (performance.now() - stoppedMs)));
    second.signal('SIGCONT');
    await cluster.ready();

    // An empty directory is a new store. The other two replicas still have the data, and read repair restores it.
    const before = replicaIdsOf(third);
    expect(await third.kill('SIGKILL')).toBe('SIGKILL');
    rmSync(third.data, { recursive: true });
    await acknowledgedMore(writers, 100);
    third.start();
    await cluster.ready();
    await acknowledgedMore(writers, 100);
    for (const id of replicaIdsOf(third)) expect(before).not.toContain(id);

    await writers.stop();
    for (const node of cluster.nodes) {
      expect(await writers.check(node, quorum)).toEqual([]);
      expect(await writers.check(node, all)).toEqual([]);
    }
  },
);

/** Returns the replica IDs that the node's members logged at startup. */
function replicaIdsOf({ log, members }: RealNode): readonly string[] {
  const ids = [...new Set(log.match(/"replica":"[0-9a-f]+"/g))];
  expect(ids, log).toHaveLength(members.length);
  return ids;
}
