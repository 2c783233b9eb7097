/**
 * Kills, pauses and shuts down real processes, while clients watch the node states that the peers report.
 *
 * @module-tag slow
 */

import { createClient } from 'nice-grpc';
import { expect, test } from 'vitest';
import { NodeState, TopologyServiceDefinition } from '../../src/gen/kindred/v1/topology.ts';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { acknowledgedMore } from '../crash/kill-rounds.ts';
import { quickFlags, RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';
import { CrashWorkload } from '../support/crash-workload.ts';

const { NODE_STATE_UP: up, NODE_STATE_SUSPECT: suspect, NODE_STATE_FAILED: failed } = NodeState;

/** Longer than any step of this test, even on a busy machine. */
const drainMs = 240_000;

interface Seen {
  readonly state: NodeState;
  readonly reason: string;
  readonly atMs: number;
}

/** Records the states that one node reports for another, until the observer shuts down. */
class TopologyWatch {
  readonly seen: Seen[] = [];
  /** The gRPC status code that ended the stream. */
  readonly ended: Promise<number>;

  constructor(observer: RealNode, of: RealNode) {
    this.ended = this.#watch(observer, of);
  }

  get last(): Seen | undefined {
    return this.seen.at(-1);
  }

  statesSince(atMs: number): readonly NodeState[] {
    return this.seen.filter((each) => each.atMs >= atMs).map(({ state }) => state);
  }

  async #watch(observer: RealNode, of: RealNode): Promise<number> {
    const topology = createClient(TopologyServiceDefinition, observer.channel);
    try {
      for await (const response of topology.watchTopology({})) {
        const node = response.topology?.nodes.find(({ id }) => id === of.id);
        if (node === undefined || node.state === this.last?.state) continue;
        this.seen.push({ state: node.state, reason: node.stateReason, atMs: performance.now() });
      }
      return 0;
    } catch (error) {
      return (error as { code?: number }).code ?? -1;
    }
  }
}

test('peers detect and explain a killed node and a paused node, lose no writes, and end watches on shutdown', async () => {
  await using cluster = await RealCluster.start({
    flags: [...quickFlags, '--set', `timeouts.drain_ms=${drainMs}`],
  });
  const [first, second, third] = cluster.nodes as readonly [RealNode, RealNode, RealNode];
  const writers = new CrashWorkload(cluster.nodes, { writers: 3, keysPerWriter: 4 });
  writers.start();
  const watches = [new TopologyWatch(first, third), new TopologyWatch(second, third)];
  await until(async () => watches.every(({ last }) => last?.state === up));

  // A killed process closes its connections. Peers avoid it immediately, and mark it failed once an indirect probe fails too.
  await third.kill('SIGKILL');
  await until(async () => watches.every(({ last }) => last?.state === failed));
  for (const { last } of watches) {
    expect(last?.reason).toMatch(/^both channels are broken \(.*\), and (n1|n2) cannot reach it either$/);
  }
  expect(first.log).toMatch(/n3 is failed: both channels are broken/);
  third.start();
  await cluster.ready();
  await until(async () => watches.every(({ last }) => last?.state === up));

  // A paused process sends no heartbeats. It becomes suspect, then failed, and is up again after it resumes.
  await acknowledgedMore(writers, 50);
  const logFrom = third.log.length;
  const stoppedMs = performance.now();
  third.signal('SIGSTOP');
  await until(async () => watches.every(({ last }) => last?.state === failed));
  const failedAfterMs = performance.now() - stoppedMs;
  expect(failedAfterMs).toBeGreaterThan(2_500);
  await until(async () => performance.now() - stoppedMs > 5_000);
  third.signal('SIGCONT');
  await until(async () => watches.every(({ last }) => last?.state === up));
  for (const watch of watches) expect(watch.statesSince(stoppedMs)).toEqual([suspect, failed, up]);
  // The paused node must not suspect its peers for the heartbeats that it missed.
  await cluster.ready();
  expect(third.log.slice(logFrom)).not.toMatch(/n[12] is (suspect|failed): no heartbeat/);
  await acknowledgedMore(writers, 50);
  await writers.stop();
  expect(await writers.check(first, ConsistencyLevel.CONSISTENCY_LEVEL_ALL)).toEqual([]);

  // A node that shuts down ends its watch streams instead of waiting for the clients.
  const terminatedMs = performance.now();
  expect(await first.kill('SIGTERM')).toBe(0);
  expect(performance.now() - terminatedMs).toBeLessThan(drainMs / 2);
  expect(await watches[0]?.ended).toBe(14);
});
