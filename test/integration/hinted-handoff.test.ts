/**
 * Hints alone bring a node in sync after an outage, even if the nodes that hold them are killed. Anti-entropy is off, and the tests
 * check replicas with `InspectKey`, which repairs nothing.
 */

import { createClient } from 'nice-grpc';
import { expect, test } from 'vitest';
import { NodeState, TopologyServiceDefinition } from '../../src/gen/kindred/v1/topology.ts';
import { ConsistencyLevel, Handoff, type WriteReport } from '../../src/gen/kindred/v1/types.ts';
import { quickFlags, RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';

const quorum = ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM;
const hintsOnly = ['--set', 'anti_entropy.enabled=false', '--set', 'reads.repair_chance=0'];

function keyOf(index: number) {
  return { bucket: '', key: Buffer.from(`key-${index}`) };
}

async function put(
  node: RealNode,
  index: number,
  text: string,
  handoff: Handoff = Handoff.HANDOFF_UNSPECIFIED,
): Promise<WriteReport | undefined> {
  const { report } = await node.keyValue.put({
    key: keyOf(index),
    value: { data: Buffer.from(text.padEnd(1_000)) },
    options: { strength: { $case: 'consistency', value: quorum }, handoff },
  });
  return report;
}

/** Returns the number of keys whose replicas are identical. */
async function identical(node: RealNode, indexes: readonly number[]): Promise<number> {
  let count = 0;
  for (const index of indexes) {
    const { replicas } = await node.diagnostics.inspectKey({ key: keyOf(index), includeData: true });
    const views = new Set(
      replicas.map(({ versions, contextText }) => JSON.stringify([versions, contextText])),
    );
    if (views.size === 1 && replicas.every(({ error, damaged: corrupt }) => error === undefined && !corrupt))
      count++;
  }
  return count;
}

/** Returns the sum of a metric over all its labels. */
async function metric(node: RealNode, name: string): Promise<number> {
  const text = await (await fetch(`http://${node.host}:${node.ports.http}/metrics`)).text();
  let sum = 0;
  for (const match of text.matchAll(new RegExp(`^${name}(?:\\{[^}]*\\})? ([0-9.e+]+)$`, 'gm'))) {
    sum += Number(match[1]);
  }
  return sum;
}

async function noHints(nodes: readonly RealNode[]): Promise<boolean> {
  const pending = await Promise.all(nodes.map((node) => metric(node, 'kindred_hints_pending')));
  return pending.every((count) => count === 0);
}

async function hintsPending(node: RealNode, count: number): Promise<void> {
  let pending = -1;
  const reached = async (): Promise<boolean> => {
    pending = await metric(node, 'kindred_hints_pending');
    return pending === count;
  };
  await until(reached).catch((cause: unknown) => {
    throw new Error(`${node.id} has ${pending} hints, expected ${count}`, { cause });
  });
}

const range = (from: number, to: number): readonly number[] =>
  Array.from({ length: to - from }, (_, at) => from + at);

for (const engine of ['lsm', 'btree'] as const) {
  test(`${engine}: hints sync a node that missed writes, even if the holder and the target are killed during replay`, {
    tags: engine === 'btree' ? ['slow'] : [],
  }, async () => {
    await using cluster = await RealCluster.start({
      engine,
      flags: [...quickFlags, ...hintsOnly],
    });
    const [first, second, last] = cluster.nodes as [RealNode, RealNode, RealNode];
    for (const index of range(0, 30)) await put(first, index, 'before');
    // Writes still in flight when the node dies would create extra hints.
    await until(async () => (await identical(first, range(0, 30))) === 30);
    await last.kill('SIGKILL');
    const written = range(20, 120);
    for (const index of written) await put(index % 2 === 0 ? first : second, index, 'during');
    for (const index of range(0, 10)) {
      await first.keyValue.delete({
        key: keyOf(index),
        options: { strength: { $case: 'consistency', value: quorum } },
      });
    }
    // A second write to a key is merged into its existing hint.
    await put(first, 100, 'again');
    await hintsPending(first, 60);
    await hintsPending(second, 50);

    await first.kill('SIGKILL');
    // At this rate, the replay takes about a minute, so the next kill interrupts it.
    first.start(['--set', 'hints.replay_bytes_per_second=1024']);
    await first.ready();
    expect(await metric(first, 'kindred_hints_pending')).toBe(60);

    last.start();
    await until(async () => (await metric(first, 'kindred_hints_pending')) < 60);
    await first.kill('SIGKILL');
    await last.kill('SIGKILL');
    first.start();
    await first.ready();
    expect(await metric(first, 'kindred_hints_pending')).toBeGreaterThan(0);
    last.start();
    await cluster.ready();
    await until(() => noHints([first, second]));
    expect(await identical(last, range(0, 120))).toBe(120);
    for (const node of cluster.nodes) {
      expect(await metric(node, 'kindred_hints_dropped_total')).toBe(0);
      expect(await metric(node, 'kindred_read_repairs_total')).toBe(0);
    }
  });
}

test('sloppy writes succeed while most replicas of a key are down, and fallback nodes replay the hints', async () => {
  await using cluster = await RealCluster.start({ nodes: 5, flags: [...quickFlags, ...hintsOnly] });
  const nodeOf = (id: string): RealNode => cluster.nodes.find((node) => node.id === id) as RealNode;
  const [down, alsoDown, ...up] = cluster.nodes as [RealNode, RealNode, RealNode, RealNode, RealNode];
  const topology = createClient(TopologyServiceDefinition, up[0].channel);
  const isAway = (id: string): boolean => id === down.id || id === alsoDown.id;
  // Find keys that will have two replicas down.
  const hit: number[] = [];
  for (let index = 0; hit.length < 15; index++) {
    const { replicas } = await topology.locate({ key: keyOf(index) });
    if (replicas.slice(0, 3).filter(({ nodeId }) => isAway(nodeId)).length === 2) hit.push(index);
  }
  await Promise.all([down.kill('SIGKILL'), alsoDown.kill('SIGKILL')]);
  await until(async () => {
    const { topology: seen } = await topology.getTopology({});
    return seen?.nodes.filter(({ state }) => state !== NodeState.NODE_STATE_UP).length === 2;
  });
  const strict = put(up[0], hit[0] as number, 'strict', Handoff.HANDOFF_STRICT);
  await expect(strict).rejects.toThrow(/UNAVAILABLE/);
  for (const index of hit) {
    const { acked, hinted } = (await put(up[0], index, 'sloppy', Handoff.HANDOFF_SLOPPY)) as WriteReport;
    expect([acked, hinted]).toEqual([1, 1]);
  }
  // Each key has two hints: one on the surviving replica, and one on a fallback node.
  await until(async () => {
    const pending = await Promise.all(up.map((node) => metric(node, 'kindred_hints_pending')));
    return pending.reduce((sum, count) => sum + count) === 2 * hit.length;
  });
  // The hint holders are killed, and must replay their hints after a restart.
  for (const node of up.slice(1)) {
    await node.kill('SIGKILL');
    node.start();
    await until(async () => (await metric(node, 'kindred_hints_pending')) >= 0);
  }
  down.start();
  alsoDown.start();
  await cluster.ready();
  await until(() => noHints(cluster.nodes));
  expect(await identical(nodeOf('n1'), hit)).toBe(hit.length);
});
