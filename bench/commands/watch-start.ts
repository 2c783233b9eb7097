/** The `start` row of `bench watches` measures how soon a new watch syncs, and the CPU time of creating and deleting a bucket. */

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client } from '../../clients/typescript/src/index.ts';
import type { RealNode } from '../../test/support/clusters/real-cluster.ts';
import { settled } from '../../test/support/clusters/settled.ts';
import { waitFor } from '../../test/support/clusters/until.ts';
import { totalCpuMicros, untilIdle } from '../profiling/server-usage.ts';
import { storedValueBytes } from '../real-clients/load-program.ts';
import { whole } from '../report/format.ts';
import { atMost, type Result } from '../report/results.ts';
import type { Scorecard } from '../report/scorecard.ts';
import type { Session } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import { fill } from './load.ts';

const fullSize = { storedKeys: 1_000_000, missedWrites: 100_000, buckets: 100 };
/** `--quick` divides the numbers of stored keys and missed writes by this. */
const quickDivisor = 50;
const watched = { bucket: 'default', prefix: 'settings/', keys: 100 };
const large = { target: 'kindred', bucket: 'large', valueBytes: storedValueBytes } as const;
const smallBucket = 'small';
/** This many writes reach nearly every partition, so that a crash loses nearly all saved Merkle trees. */
const keysInAllPartitions = 20_000;
/** A CPU measurement must include a periodic save of the Merkle trees, and the release of a deleted bucket's name. */
const windowSecondsMin = 20;
const waitSecondsMax = 120;
const patient = { timeoutMs: waitSecondsMax * 1000 };

export async function measureWatchStart(session: Session, card: Scorecard, isQuick: boolean): Promise<void> {
  const divisor = isQuick ? quickDivisor : 1;
  const [storedKeys, missedWrites] = [fullSize.storedKeys / divisor, fullSize.missedWrites / divisor];
  const cluster = await session.own('start', () =>
    startKindred({
      directory: join(session.directory, 'start'),
      engine: session.engine,
      buckets: [{ name: large.bucket }, { name: smallBucket }],
    }),
  );
  const nodes = cluster.nodes ?? [];
  const [victim, ...survivors] = nodes as [RealNode, ...RealNode[]];
  const client = new Client([...cluster.endpoints]);
  try {
    await settled(nodes);
    for (let key = 0; key < watched.keys; key++)
      await client.put(watched.bucket, `${watched.prefix}${key}`, 'value', patient);
    card.add(await slowestSync('on a healthy cluster', nodes));

    await client.put(smallBucket, 'key', 'value', patient);
    await fill(cluster, { ...large, keys: storedKeys, acceptsAnyLevel: true });
    await untilQuiet(cluster);
    await measureBuckets(card, cluster, client);

    for (let bucket = 0; bucket < fullSize.buckets; bucket++)
      await client.ensureBucket(`tenant-${bucket}`, {}, patient);
    card.add(await slowestSync(`after ${fullSize.buckets} new buckets`, nodes));

    await fill(cluster, { ...large, keys: Math.min(storedKeys, keysInAllPartitions), acceptsAnyLevel: true });
    await victim.kill('SIGKILL');
    card.add(await slowestSync(`after kill -9 of a node with ${whole(storedKeys)} keys`, survivors));
    await restart(victim);
    card.add(await slowestSync('after the killed node has restarted', nodes));

    await untilQuiet(cluster);
    await victim.kill('SIGTERM');
    await fill({ endpoints: survivors.map(({ address }) => address) }, { ...large, keys: missedWrites });
    await restart(victim);
    card.add(await slowestSync(`while a node catches up on ${whole(missedWrites)} writes`, nodes));
  } finally {
    client.close();
    await session.stop('start');
  }
}

/** Starts one watch through each node at the same time. */
async function slowestSync(when: string, nodes: readonly RealNode[]): Promise<Result> {
  const seconds = await Promise.all(nodes.map(secondsToSync));
  const detail = nodes.map(({ id }, at) => `${id} ${seconds[at]?.toFixed(2)}`).join(', ');
  return atMost(`seconds to sync a watch ${when}`, Math.max(...seconds), 1, detail);
}

/** Includes the time to connect. Returns NaN if the watch doesn't sync in time. */
async function secondsToSync({ id, address }: RealNode): Promise<number> {
  const client = new Client([address], { directRouting: false });
  const signal = AbortSignal.timeout(patient.timeoutMs);
  const keys = new Set<string>();
  const startMs = performance.now();
  try {
    const options = { prefix: watched.prefix, includeCurrent: true, signal };
    for await (const event of client.watch(watched.bucket, options)) {
      if (event.kind === 'synced') break;
      if (event.kind === 'gap') keys.clear();
      else keys.add(String(event.key));
    }
    if (keys.size !== watched.keys) throw new Error(`a watch through ${id} synced with ${keys.size} keys`);
    return (performance.now() - startMs) / 1000;
  } catch (error) {
    if (signal.aborted) return Number.NaN;
    throw error;
  } finally {
    client.close();
  }
}

/** Resolves as soon as the node accepts calls, which can be long before it has caught up. */
async function restart(node: RealNode): Promise<void> {
  node.start();
  const client = new Client([node.address], { directRouting: false });
  await waitFor(`${node.id} accepts calls`, patient.timeoutMs, async () => {
    await client.get(watched.bucket, `${watched.prefix}0`, { timeoutMs: 1_000 });
    return true;
  }).finally(() => client.close());
}

/** Waits until the nodes have finished the background work of earlier writes. */
async function untilQuiet(cluster: Cluster): Promise<void> {
  const nodes = cluster.nodes ?? [];
  await waitFor('all Merkle trees are saved', 5 * patient.timeoutMs, async () => {
    const metrics = await Promise.all(nodes.map((node) => node.metrics()));
    const name = 'kindred_tree_partitions';
    return metrics.every(
      (each) => each.sum(name, { state: 'stored' }) === each.sum(name, { state: 'owned' }),
    );
  });
  await untilIdle(cluster, waitSecondsMax);
}

async function measureBuckets(card: Scorecard, cluster: Cluster, client: Client): Promise<void> {
  const [node] = cluster.nodes as [RealNode];
  const usage = async (work: () => Promise<unknown>): Promise<{ seconds: number; cpu: number }> => {
    const [startMs, cpuBefore] = [performance.now(), totalCpuMicros(cluster)];
    await Promise.all([work(), sleep(windowSecondsMin * 1000)]);
    await untilIdle(cluster, waitSecondsMax);
    return {
      seconds: (performance.now() - startMs) / 1000,
      cpu: (totalCpuMicros(cluster) - cpuBefore) / 1e6,
    };
  };
  let idle = await usage(async () => undefined);
  const measure = async (what: string, work: () => Promise<unknown>): Promise<void> => {
    const { seconds, cpu } = await usage(work);
    // The idle load drifts, so it's measured on both sides.
    const before = idle;
    idle = await usage(async () => undefined);
    const baseline = ((before.cpu + idle.cpu) * seconds) / (before.seconds + idle.seconds);
    const detail = `${cpu.toFixed(2)} s in ${whole(seconds)} s, minus ${baseline.toFixed(2)} s while idle`;
    card.add(atMost(`CPU seconds to ${what}`, Math.max(0, cpu - baseline), 0.3, detail));
  };
  await measure('create a bucket', () => client.ensureBucket('ordinary', {}, patient));
  await measure('create a linearizable bucket', () =>
    client.ensureBucket('locks', { conflictPolicy: 'LINEARIZABLE' }, patient),
  );
  await measure('create a bucket with a new replication factor', () =>
    client.ensureBucket('pairs', { replication: 2 }, patient),
  );
  await measure('delete a bucket', () => node.admin.deleteBucket({ name: smallBucket }));
  // This is checked only now, because a status request costs CPU time too.
  if ((await node.clusterStatus()).droppedBuckets.length > 0)
    throw new Error('the deletion took longer than its measurement');
}
