/** One node runs at 100% CPU and also pauses for one second in every ten. No node may mark any other as FAILED. */

import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { atLeast, type Campaign, none, shown } from '../campaign/campaign.ts';
import { metricSum, replicasOf, startCluster } from '../campaign/campaign-cluster.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { Loops } from '../support/loops.ts';
import { bulkWrite } from './bulk-writer.ts';
import { type StateSeen, watchStates } from './state-watch.ts';

const stallMs = 1_000;
const everyMs = 10_000;
const readersMax = 48;
const batchKeys = 100;

export const busy: Campaign = {
  name: 'busy',
  describes: 'one node runs at 100% CPU and pauses for 1 s every 10 s; no node may be marked FAILED',
  defaults: { seconds: 1_800, keys: 2_000 },
  async run(options) {
    const { nodes, seconds, keys: count, say } = options;
    await using cluster = await startCluster(options);
    const victim = cluster.node(nodes - 1);
    const keys = Array.from({ length: count }, (_, index) => Buffer.from(`busy/${index}`));
    await bulkWrite({
      through: cluster.nodes,
      keys,
      makeValue: (key) => key,
      level: ConsistencyLevel.CONSISTENCY_LEVEL_ALL,
    });
    const own: Buffer[] = [];
    for (const key of keys) if ((await replicasOf(cluster, key)).includes(victim.id)) own.push(key);
    say(`reading ${own.length} keys at ONE through their replica ${victim.id}`);
    const failed: StateSeen[] = [];
    const suspected: StateSeen[] = [];
    await using watch = watchStates(cluster, (seen) => {
      if (seen.state === 'up') return;
      (seen.state === 'failed' ? failed : suspected).push(seen);
      say(`${seen.observer} sees ${seen.of} ${seen.state}`);
    });
    // Nodes that started late may already have been marked FAILED.
    const calledFailed = (): Promise<number> =>
      metricSum(cluster, 'kindred_node_state_changes_total', { to: 'failed' });
    const calledBefore = await calledFailed();
    let reads = 0;
    await using readers = new Loops(readersMax, async (reader, iteration) => {
      const served = await readBatch(victim, own, reader + iteration * readersMax);
      reads += served;
    });
    const startedMs = performance.now();
    const before = scheduledSecondsOf(victim);
    let pauses = 0;
    while (performance.now() - startedMs < seconds * 1000) {
      await sleep(everyMs - stallMs);
      victim.signal('SIGSTOP');
      await sleep(stallMs);
      victim.signal('SIGCONT');
      pauses++;
      if (pauses % 12 === 0)
        say(`${pauses} pauses, ${suspected.length} suspicions, ${failed.length} times FAILED`);
    }
    await readers.stop();
    await watch.stop();
    const tookSeconds = (performance.now() - startedMs) / 1000;
    const awakeSeconds = tookSeconds - (pauses * stallMs) / 1000;
    const after = scheduledSecondsOf(victim);
    const ran = (100 * (after.ran - before.ran)) / awakeSeconds;
    const wanted = ran + (100 * (after.waited - before.waited)) / awakeSeconds;
    // The nodes' counters also cover state changes between polls.
    const changes = (await calledFailed()) - calledBefore;
    return [
      shown('minutes', tookSeconds / 60, '', 1),
      shown('pauses of 1 s', pauses),
      shown('reads served by the busy node', reads),
      atLeast('CPU demand of the busy node while not paused', wanted, 70, '%'),
      shown('CPU that it received', ran, '%'),
      shown('times a node was seen SUSPECT', suspected.length),
      none('times a node was seen FAILED', failed.length),
      none('times a node was marked FAILED, according to metrics', changes),
    ];
  },
};

/** Reads a batch of the node's local keys, and returns how many it served. */
async function readBatch({ keyValue }: RealNode, own: readonly Buffer[], from: number): Promise<number> {
  const strength = { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_ONE } as const;
  const keys = Array.from({ length: batchKeys }, (_, at) => ({
    key: own[(from + at) % own.length] as Buffer,
  }));
  const signal = AbortSignal.timeout(10_000);
  let served = 0;
  try {
    for await (const { status } of keyValue.batchGet({ keys, options: { strength } }, { signal }))
      if (status === undefined) served++;
  } catch {
    // The node is overloaded, as intended.
    await sleep(10);
  }
  return served;
}

/** Returns how long the node's main thread has run and how long it has waited for a core, from /proc. */
function scheduledSecondsOf(node: RealNode): { readonly ran: number; readonly waited: number } {
  const [ran = 0, waited = 0] = readFileSync(`/proc/${node.pid}/schedstat`, 'utf8').split(' ').map(Number);
  return { ran: ran / 1e9, waited: waited / 1e9 };
}
