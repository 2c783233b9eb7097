/** One node runs at 100% CPU and also pauses for one second in every ten. No node may mark any other as FAILED. */

import { readFileSync } from 'node:fs';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { pause } from '../chaos/program.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { bulkWrite } from './bulk-writer.ts';
import { atLeast, atMost, type Campaign, shown } from './campaign.ts';
import { type StateSeen, StateWatch } from './state-watch.ts';
import { SurvivalCluster } from './survival-cluster.ts';

const stallMs = 1_000;
const everyMs = 10_000;
const readersMax = 48;
const batchKeys = 100;

export const busy: Campaign = {
  name: 'busy',
  describes: 'one node runs at 100% CPU and pauses for 1 s every 10 s; no node may be marked FAILED',
  defaults: { seconds: 1_800, keys: 2_000, rounds: 1 },
  async run({ nodes, engine, seconds, keys: count, say }) {
    await using cluster = await SurvivalCluster.start({ nodes, engine });
    const victim = cluster.node(nodes - 1);
    const keys = Array.from({ length: count }, (_, index) => Buffer.from(`busy/${index}`));
    await bulkWrite({
      through: cluster.nodes,
      keys,
      makeValue: (key) => key,
      level: ConsistencyLevel.CONSISTENCY_LEVEL_ALL,
    });
    const own: Buffer[] = [];
    for (const key of keys) if ((await cluster.replicasOf(key)).includes(victim.id)) own.push(key);
    say(`reading ${own.length} keys at ONE through their replica ${victim.id}`);
    const failed: StateSeen[] = [];
    const suspected: StateSeen[] = [];
    const watch = new StateWatch(cluster, (seen) => {
      if (seen.state === 'up') return;
      (seen.state === 'failed' ? failed : suspected).push(seen);
      say(`${seen.observer} sees ${seen.of} ${seen.state}`);
    });
    // Nodes that started late may already have been marked FAILED.
    const calledFailed = (): Promise<number> =>
      cluster.sum('kindred_node_state_changes_total', { to: 'failed' });
    const calledBefore = await calledFailed();
    watch.start();
    const readers = new Readers(victim, own);
    readers.start();
    const startedMs = performance.now();
    const before = scheduledSecondsOf(victim);
    let pauses = 0;
    try {
      while (performance.now() - startedMs < seconds * 1000) {
        await pause(everyMs - stallMs);
        victim.signal('SIGSTOP');
        await pause(stallMs);
        victim.signal('SIGCONT');
        pauses++;
        if (pauses % 12 === 0)
          say(`${pauses} pauses, ${suspected.length} suspicions, ${failed.length} times FAILED`);
      }
    } finally {
      victim.signal('SIGCONT');
      await readers.stop();
      await watch.stop();
    }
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
      shown('reads served by the busy node', readers.done),
      atLeast('CPU demand of the busy node while not paused', wanted, 70, '%'),
      shown('CPU that it received', ran, '%'),
      shown('times a node was seen SUSPECT', suspected.length),
      atMost('times a node was seen FAILED', failed.length, 0, '', 0),
      atMost('times a node was marked FAILED, according to metrics', changes, 0, '', 0),
    ];
  },
};

/** Reads a node's local keys as fast as it can respond. */
class Readers {
  done = 0;
  readonly #node: RealNode;
  readonly #keys: readonly Buffer[];
  #stopped = false;
  #running: Promise<unknown> = Promise.resolve();

  constructor(node: RealNode, keys: readonly Buffer[]) {
    this.#node = node;
    this.#keys = keys;
  }

  start(): void {
    this.#running = Promise.all(Array.from({ length: readersMax }, (_, index) => this.#read(index)));
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#running;
  }

  async #read(index: number): Promise<void> {
    const strength = { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_ONE } as const;
    for (let at = index; !this.#stopped; at += readersMax) {
      const keys = Array.from({ length: batchKeys }, (_, next) => ({
        bucket: '',
        key: this.#keys[(at + next) % this.#keys.length] as Buffer,
      }));
      try {
        const responses = this.#node.keyValue.batchGet(
          { keys, options: { strength } },
          { signal: AbortSignal.timeout(10_000) },
        );
        for await (const { status } of responses) if (status === undefined) this.done++;
      } catch {
        // The node is overloaded, as intended.
        await pause(10);
      }
    }
  }
}

/** Returns how long the node's main thread has run and how long it has waited for a core, from /proc. */
function scheduledSecondsOf(node: RealNode): { readonly ran: number; readonly waited: number } {
  const [ran = 0, waited = 0] = readFileSync(`/proc/${node.pid}/schedstat`, 'utf8').split(' ').map(Number);
  return { ran: ran / 1e9, waited: waited / 1e9 };
}
