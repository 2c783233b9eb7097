/** Storage format upgrades in clusters where only some nodes can read the new format. */

import { afterEach, beforeEach, expect, test } from 'vitest';
import { parseConfig } from '../../src/config/parse-config.ts';
import { nodeId } from '../../src/core/identity.ts';
import { MemoryNetwork } from '../../src/env/memory-network.ts';
import { systemEnv } from '../../src/env/system-env.ts';
import { type NodeParts, wireNode } from '../../src/node/wiring/wiring.ts';
import type { StorageEngine } from '../../src/storage/engine.ts';
import { openMemoryEngine } from '../../src/storage/engines/memory.ts';

let network: MemoryNetwork;
let nodes: NodeParts[];

beforeEach(() => {
  network = new MemoryNetwork({ env: systemEnv() });
  nodes = [];
});
afterEach(async () => {
  for (const { peers, store } of nodes) {
    await peers.stop();
    await store.close();
  }
});

/**
 * Starts node `number` of `count` without its client and HTTP ports. `reads` is the newest format that it supports, or undefined
 * for that of this release.
 */
async function start(
  number: number,
  count: number,
  reads: number | undefined,
  holds = 1,
  { region, engine = openMemoryEngine() }: { region?: string; engine?: StorageEngine | undefined } = {},
): Promise<NodeParts> {
  const members = Array.from({ length: count }, (_, index) => ({
    id: `n${index + 1}`,
    host: `127.0.0.${index + 1}`,
    peer_port: 7501 + index,
    region,
  }));
  const file = {
    node: `n${number}`,
    cluster: { replication: count, partitions: 64 },
    members,
    gossip: { interval_ms: 100 },
    storage: { engine: 'memory' },
  };
  const { config } = parseConfig({ file: { name: 'test.yaml', text: JSON.stringify(file) } });
  const openEngine = async (): Promise<StorageEngine> => engine;
  const release = reads === undefined ? {} : { newestFormat: reads };
  const parts = await wireNode(config, { network, openEngine, ...release });
  nodes.push(parts);
  if (holds > 1) await parts.store.identity.raiseFormat(holds);
  await parts.peers.start(parts.peerCalls);
  return parts;
}

test.each([1, 3])(
  'a cluster of %i adopts a format that all nodes support, and then writes it',
  async (count) => {
    for (let number = 1; number <= count; number++) await start(number, count, 2);
    const formats = (): number[][] =>
      nodes.map(({ store }) => [store.identity.format, store.identity.writtenFormat]);
    await expect.poll(formats).toEqual(nodes.map(() => [2, 2]));
  },
);

test('a node that adopts the format of a peer disconnects from peers that cannot read it', async () => {
  const empty = await start(1, 3, 2);
  const earlier = await start(2, 3, 1);
  const isConnected = (): boolean[] => [empty.peers.isUp(nodeId('n2')), earlier.peers.isUp(nodeId('n1'))];
  await expect.poll(isConnected).toEqual([true, true]);
  await start(3, 3, 2, 2);
  await expect.poll(() => empty.store.identity.format).toBe(2);
  await expect.poll(isConnected).toEqual([false, false]);
});

test('the compaction format is adopted only after the last member limited to format 3 is upgraded', async () => {
  const [first] = [await start(1, 3, undefined, 3), await start(2, 3, undefined, 3)];
  const earlier = await start(3, 3, 3, 3);
  await expect.poll(() => first.peers.isUp(nodeId('n2')) && first.peers.isUp(nodeId('n3'))).toBe(true);
  first.closing.wantFormat();
  expect(first.store.identity.format).toBe(3);
  nodes.pop();
  await earlier.peers.stop();
  await earlier.store.close();
  expect(first.store.identity.format).toBe(3);
  await start(3, 3, undefined, 3);
  const formats = (): number[] => nodes.map(({ store }) => store.identity.writtenFormat);
  await expect.poll(formats).toEqual([4, 4, 4]);
});

test('grouped keys are rejected until the last member limited to format 7 is upgraded', async () => {
  const [first] = [await start(1, 3, undefined), await start(2, 3, undefined)];
  const earlier = await start(3, 3, 7);
  await expect.poll(() => first.peers.isUp(nodeId('n2')) && first.peers.isUp(nodeId('n3'))).toBe(true);
  const open = (): Promise<void> => first.groups.open(performance.now() + 300);
  const rejection = { failure: { problem: expect.stringContaining('n3 runs an older release') } };
  await expect(open()).rejects.toMatchObject(rejection);
  expect(first.store.identity.format).toBeLessThan(8);
  nodes.pop();
  await earlier.peers.stop();
  await earlier.store.close();
  await start(3, 3, undefined);
  await expect
    .poll(() =>
      open().then(
        () => 'open',
        () => 'refused',
      ),
    )
    .toBe('open');
  await expect.poll(() => nodes.map(({ store }) => store.identity.format)).toEqual([8, 8, 8]);
});

test('two founders of a cluster with regions write format 10 without waiting for the third', async () => {
  for (const number of [1, 2]) await start(number, 3, undefined, 1, { region: 'eu' });
  await expect.poll(() => nodes.map(({ store }) => store.identity.writtenFormat)).toEqual([10, 10]);
});

/** Stops the last node that was started, without closing its engine. */
async function stopLast(): Promise<void> {
  const { peers, store } = nodes.pop() as NodeParts;
  await peers.stop();
  await store.identity.endCleanly();
}

test('empty nodes that are restarted with regions adopt format 10 only once all of them have regions', async () => {
  const engines = [openMemoryEngine(), openMemoryEngine(), openMemoryEngine()];
  const restart = async (number: number): Promise<NodeParts> => {
    const engine = engines[number - 1];
    await start(number, 3, undefined, 1, { engine });
    await stopLast();
    return await start(number, 3, undefined, 1, { region: 'eu', engine });
  };
  const formats = (): number[] => nodes.map(({ store }) => store.identity.format);
  const [first] = [await restart(1), await restart(2)];
  await expect.poll(() => first.peers.isUp(nodeId('n2'))).toBe(true);
  expect(formats()).toEqual([1, 1]);
  await restart(3);
  await Promise.all(nodes.map(({ peers }) => peers.joined));
  expect(formats()).toEqual([10, 10, 10]);
});

test('an empty node that was once started with regions by mistake does not upgrade the cluster', async () => {
  await start(1, 3, undefined);
  await start(2, 3, 8);
  const engine = openMemoryEngine();
  const mistaken = await start(3, 3, undefined, 1, { region: 'eu', engine });
  await mistaken.peers.joined;
  await stopLast();
  const { peers } = await start(3, 3, undefined, 1, { engine });
  await expect.poll(() => [peers.isUp(nodeId('n1')), peers.isUp(nodeId('n2'))]).toEqual([true, true]);
  expect(nodes.map(({ store }) => store.identity.format)).not.toContain(10);
});
