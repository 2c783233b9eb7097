/**
 * Anti-entropy alone brings divergent replicas in sync, and then stops repairing.
 *
 * A read would repair the key, so these tests check replicas with `InspectKey`, which changes nothing.
 */

import { createClient } from 'nice-grpc';
import { expect, test } from 'vitest';
import { processTerminal, type Terminal } from '../../src/cli/output/terminal.ts';
import { runKindred } from '../../src/cli/program.ts';
import { OperationServiceDefinition } from '../../src/gen/kindred/v1/operation.ts';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { quickFlags, RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';

const quorum = ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM;
const intervalMs = 300;
const keys = 60;
/** Disables hints, so only anti-entropy can deliver missed writes. */
const withoutHints = ['--set', 'hints.bytes_max=0', '--set', `anti_entropy.interval_ms=${intervalMs}`];

function keyOf(index: number) {
  return { bucket: '', key: Buffer.from(`key-${index}`) };
}

async function putAll(node: RealNode, text: string, from = 0, to: number = keys): Promise<void> {
  for (let index = from; index < to; index++) {
    await node.keyValue.put({
      key: keyOf(index),
      value: { data: Buffer.from(`${text} ${index}`) },
      options: { strength: { $case: 'consistency', value: quorum } },
    });
  }
}

/** Returns the number of keys whose replicas are identical. */
async function identical(node: RealNode): Promise<number> {
  let count = 0;
  for (let index = 0; index < keys; index++) {
    const { replicas } = await node.diagnostics.inspectKey({ key: keyOf(index), includeData: true });
    const views = new Set(
      replicas.map(({ versions, contextText }) => JSON.stringify([versions, contextText])),
    );
    if (views.size === 1 && replicas.every(({ error, damaged: corrupt }) => error === undefined && !corrupt))
      count++;
  }
  return count;
}

async function gauge(node: RealNode, name: string): Promise<number> {
  const { gauges } = await node.diagnostics.getNodeStatus({});
  return gauges[name] ?? Number.NaN;
}

for (const engine of ['lsm', 'btree'] as const) {
  test(`${engine}: syncs a node that missed writes without any reads, and then repairs nothing more`, {
    tags: engine === 'btree' ? ['slow'] : [],
  }, async () => {
    await using cluster = await RealCluster.start({ engine, flags: [...quickFlags, ...withoutHints] });
    const [first, , last] = cluster.nodes as [RealNode, RealNode, RealNode];
    await putAll(first, 'before');
    await last.kill('SIGKILL');
    await putAll(first, 'during', 15, 45);
    for (let index = 45; index < 55; index++) {
      await first.keyValue.delete({
        key: keyOf(index),
        options: { strength: { $case: 'consistency', value: quorum } },
      });
    }
    last.start();
    await cluster.ready();
    await until(async () => (await identical(first)) === keys);

    await fiveRounds(cluster);
    const { operation } = await createClient(OperationServiceDefinition, first.channel).startRepair({
      dryRun: true,
    });
    expect(operation?.nodeId).toBe('n1');
    const watched = [];
    const watching = createClient(OperationServiceDefinition, first.channel);
    for await (const { operation: now } of watching.watchOperation({ id: operation?.id ?? '' })) {
      watched.push(now);
    }
    expect(watched.at(-1)).toMatchObject({ state: 2, progress: 1 });
    expect(watched.at(-1)?.counters).toMatchObject({ keys_differing: 0, peers_skipped: 0 });
    expect(await kindred(first, 'repair', '--watch')).toMatchObject({
      repairs: ['n1', 'n2', 'n3'].map((node) => ({ node, state: 'done', counters: { keys_repaired: 0 } })),
    });
    // Poll, because a slow replica counts as unknown and a busy node samples fewer keys.
    await expect
      .poll(() => kindred(first, 'divergence'))
      .toMatchObject({
        nodes: ['n1', 'n2', 'n3'].map((node) => ({ node, divergent: 0, unknown: 0 })),
      });
  });
}

/** Runs a command that must succeed, and returns its JSON output. */
async function kindred(node: RealNode, ...args: readonly string[]): Promise<unknown> {
  let out = '';
  const terminal: Terminal = {
    ...processTerminal(),
    out: (text) => {
      out += String(text);
    },
    environment: { KINDRED_ENDPOINT: `${node.host}:${node.ports.client}` },
  };
  expect(await runKindred([...args, '--json'], terminal, { version: 'test' })).toBe(0);
  return JSON.parse(out);
}

/** Waits for five exchanges between every pair of nodes, and checks that they repaired nothing. */
async function fiveRounds({ nodes }: RealCluster): Promise<void> {
  const all = async (name: string): Promise<number[]> =>
    await Promise.all(nodes.map((node) => gauge(node, name)));
  const rounds = async (wanted: number): Promise<void> => {
    const before = await all('comparisons');
    await until(async () => {
      const now = await all('comparisons');
      return now.every((count, index) => count - (before[index] as number) >= wanted * (nodes.length - 1));
    });
  };
  // An exchange counts its repairs only when it ends, so let the exchanges in progress end first.
  await rounds(1);
  const repaired = await all('keys_repaired');
  await rounds(5);
  expect(await all('keys_repaired')).toEqual(repaired);
}
