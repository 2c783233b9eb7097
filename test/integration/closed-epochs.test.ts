/** Every write opens a new epoch, as it would after a crash. Vector clock compaction must keep the key's clock short. */

import { afterEach, expect, test } from 'vitest';
import { parseConfig } from '../../src/config/parse-config.ts';
import { contextOf } from '../../src/core/causality/record.ts';
import { contextBytesMax, contextLength } from '../../src/core/causality/record-codec.ts';
import { type ClusterMap, encodeMap } from '../../src/core/cluster-map/cluster-map.ts';
import { type NodeParts, wireNode } from '../../src/node/wiring.ts';
import { openMemoryEngine } from '../../src/storage/engines/memory.ts';
import { pauseFreeEnv } from '../support/clusters/pause-free-env.ts';
import { MemoryNetwork } from '../support/fakes/memory-network.ts';
import { keyOf } from '../support/services/wired-node.ts';

const network = new MemoryNetwork({ env: pauseFreeEnv() });
const recordKey = keyOf('k');
let nodes: NodeParts[] = [];

afterEach(async () => {
  for (const node of nodes) await stop(node);
  nodes = [];
});

async function stop({ antiEntropy, trees, peers, store }: NodeParts): Promise<void> {
  await antiEntropy.stop();
  await trees.stop();
  await peers.stop();
  await store.close();
}

/** Starts a node with an empty store, and with the cluster map `joined` if one is given. Anti-entropy stays off. */
async function startIdle(number: number, joined?: ClusterMap): Promise<NodeParts> {
  const members = [1, 2, 3].map((index) => ({
    id: `n${index}`,
    host: `127.0.0.${index}`,
    peer_port: 7500 + index,
  }));
  const file = {
    node: `n${number}`,
    cluster: { replication: 3, partitions: 64 },
    members,
    gossip: { interval_ms: 50 },
    anti_entropy: { interval_ms: 50 },
    storage: { engine: 'memory' },
  };
  const { config } = parseConfig({ file: { name: 'test.yaml', text: JSON.stringify(file) } });
  const parts = await wireNode(config, {
    env: { ...pauseFreeEnv(), rarePath: (path: string) => path === 'epoch-not-continued' },
    network,
    openEngine: async () => openMemoryEngine(),
    // The grace period is longer than any message delay in this test.
    epochClosing: { graceMs: 100, longClock: 2 },
    ...(joined !== undefined && { joined }),
  });
  await parts.peers.start(parts.peerCalls);
  parts.trees.start();
  return parts;
}

async function start(number: number, joined?: ClusterMap): Promise<NodeParts> {
  const parts = await startIdle(number, joined);
  parts.antiEntropy.start();
  return parts;
}

/** Restarts a node with an empty disk, and records its old store as lost in the cluster map. */
async function replace(at: number): Promise<void> {
  const { layout, store } = nodes[at] as NodeParts;
  await stop(nodes[at] as NodeParts);
  const { map } = layout;
  const next = { ...map, number: map.number + 1, lost: [...map.lost, store.identity.replicaId] };
  for (const other of nodes) {
    if (other === nodes[at]) continue;
    await other.store.identity.saveClusterMap(encodeMap(next));
    other.layout.adopt(next);
  }
  nodes[at] = await start(at + 1, next);
}

/** Coordinates a write on one node, and merges the record into the others. */
async function write(at: number, value: number): Promise<void> {
  const { replica, records } = nodes[at] as NodeParts;
  for (let wait = replica.prepare(); wait !== undefined; wait = replica.prepare()) await wait;
  const { outcome: written, stored } = replica.coordinate(
    records.place(recordKey),
    {
      kind: 'write',
      value: Uint8Array.of(value),
      causality: { kind: 'blind', mode: 'overwrite' },
      expiry: { kind: 'never' },
      requestId: undefined,
    },
    { sync: true, forgetCorrupt: false },
  );
  await stored;
  if (written.kind !== 'written')
    throw new Error(`write ${value}: ${written.kind === 'rejected' ? written.why : written.kind}`);
  const how = { sync: true, restoreCorrupt: false };
  for (const other of nodes)
    if (other !== nodes[at]) await other.records.merge(recordKey, written.bytes, how);
}

/** Returns the context length on each node, or Infinity if the node has no record yet. */
function contextLengths(): readonly number[] {
  return nodes.map(({ records }) => {
    const read = records.read(recordKey);
    return read.kind === 'found' ? contextLength(contextOf(read.decoded)) : Number.POSITIVE_INFINITY;
  });
}

/** Rescans the key's partition on every node, which normally happens once a week. Returns the longest context length. */
async function readAgain(): Promise<number> {
  for (const { trees, records } of nodes) await trees.rebuild(records.place(recordKey).partition);
  return Math.max(...contextLengths());
}

test('compacts the context of an idle key on all nodes', async () => {
  for (const number of [1, 2, 3]) nodes.push(await startIdle(number));
  for (let value = 0; value < 60; value++) await write(value % 3, value);
  expect(Math.min(...contextLengths())).toBeGreaterThan(300);
  // Compaction depends on anti-entropy, so it can't start earlier.
  for (const { antiEntropy } of nodes) antiEntropy.start();
  await expect.poll(readAgain).toBeLessThan(100);
  // All replicas must store the same bytes, so that their Merkle trees match.
  await expect.poll(() => new Set(contextLengths()).size).toBe(1);
});

test('keeps the context of a key short through 10,000 crashes and 100 replaced stores', {
  timeout: 1_800_000,
  tags: ['slow'],
}, async () => {
  for (const number of [1, 2, 3]) nodes.push(await start(number));
  for (let round = 0; round < 100; round++) {
    for (let value = 0; value < 100; value++) await write(value % 3, value);
    expect(Math.max(...contextLengths())).toBeLessThan(contextBytesMax);
    await expect.poll(readAgain, { timeout: 60_000 }).toBeLessThan(1_024);
    await replace(round % 3);
    await expect.poll(() => Math.max(...contextLengths()), { timeout: 60_000 }).toBeLessThan(1_024);
  }
  await write(0, 1);
  await expect.poll(readAgain, { timeout: 60_000 }).toBeLessThan(1_024);
});
