/** Four nodes follow a membership change that removes one of them. The others get their new partitions through anti-entropy. */

import { afterEach, expect, test } from 'vitest';
import { parseConfig } from '../../src/config/parse-config.ts';
import type { ChangeStep } from '../../src/core/cluster-map/cluster-map.ts';
import { nodeId } from '../../src/core/identity.ts';
import { stableOwnerClass } from '../../src/core/layout/owner-class.ts';
import { recordKeyOf } from '../../src/core/layout/record-key.ts';
import { MemoryNetwork } from '../../src/env/memory-network.ts';
import { systemEnv } from '../../src/env/system-env.ts';
import { type NodeParts, wireNode } from '../../src/node/wiring/wiring.ts';
import { type ExchangeOutcome, noCounts } from '../../src/repair/anti-entropy/exchange-run.ts';
import { until } from '../support/clusters/real-cluster.ts';

const names = ['n1', 'n2', 'n3', 'n4'];
const leaving = nodeId('n4');
const nodes: NodeParts[] = [];

afterEach(async () => {
  for (const { peers, trees, replay, store } of nodes.splice(0)) {
    await Promise.all([peers.stop(), replay.stop()]);
    await trees.stop();
    await store.close();
  }
});

async function startNodes(): Promise<void> {
  const network = new MemoryNetwork({ env: systemEnv() });
  const members = names.map((id, i) => `  - { id: ${id}, host: 127.0.0.${i + 1}, peer_port: ${7501 + i} }\n`);
  for (const node of names) {
    const text = `cluster: { id: test, replication: 3, partitions: 64 }\nmembers:\n${members.join('')}
heartbeat: { interval_ms: 50 }\nstorage: { engine: memory }\nlog: { level: silent }\nnode: ${node}\n`;
    const { config } = parseConfig({ file: { name: 'test.yaml', text } });
    const parts = await wireNode(config, { network });
    nodes.push(parts);
    await parts.peers.start(parts.peerCalls);
    parts.trees.start();
  }
  await until(async () => nodes.every(({ peers }) => names.every((name) => peers.isUp(nodeId(name)))));
}

/** Adopts the next map of the change that removes `leaving`. An undefined step completes the change. */
function adopt({ layout }: NodeParts, step: ChangeStep | undefined): void {
  const { map } = layout;
  const before = map.change?.step === 'tidy' ? map.change.other : map.present;
  const after = { ...before, members: before.members.filter(({ id }) => id !== leaving) };
  const isDecided = step === 'tidy' || step === undefined;
  const change = step && { step, other: isDecided ? before : after };
  layout.adopt({ ...map, number: map.number + 1, present: isDecided ? after : before, change });
}

async function compareAll({ antiEntropy }: NodeParts): Promise<readonly ExchangeOutcome[]> {
  const wanted = { bucket: undefined, dryRun: false, throttle: undefined };
  const outcomes: ExchangeOutcome[] = [];
  for (const pair of antiEntropy.pairs())
    outcomes.push(await antiEntropy.compare({ ...pair, ...wanted }, noCounts()));
  return outcomes;
}

test('new replicas fill through anti-entropy under a shared map, and inherit the GC watermark that rejects old hints', async () => {
  await startNodes();
  const [first, , , last] = nodes as [NodeParts, NodeParts, NodeParts, NodeParts];
  const keys = Array.from({ length: 50 }, (_, i) => recordKeyOf('default', Buffer.from(`key ${i}`)));
  for (const key of keys) {
    const { partition } = first.records.place(key);
    const replicas = first.layout.ownersOf(stableOwnerClass(3), partition).homes;
    const made = nodes.find(({ layout }) => layout.self.id === replicas[0]) as NodeParts;
    const intent = {
      value: Buffer.from('value'),
      causality: { kind: 'blind', mode: 'overwrite' },
      expiry: { kind: 'never' },
      requestId: undefined,
    } as const;
    while (made.replica.prepare() !== undefined) await made.replica.prepare();
    const options = { sync: false, forgetCorrupt: false };
    await made.replica.coordinate(made.records.place(key), intent, options).stored;
  }
  const holds = ({ records }: NodeParts): number =>
    keys.filter((key) => records.readStored(key).kind === 'found').length;
  expect(holds(first)).toBeLessThan(keys.length);

  const gained = first.layout
    .placementFor(stableOwnerClass(3))
    .ownedPartitions(leaving)
    .find((id) => !first.layout.placementFor(stableOwnerClass(3)).isReplica(id, first.layout.self.id));
  if (gained === undefined)
    throw new Error('the first node already replicates every partition of the last node');
  await last.store.tombstones.raiseCollected(gained, { mark: 1, diedMicros: 1_000 });

  adopt(first, 'copy');
  await until(async () => first.trees.ready(3));
  // The other nodes fetch the new map after the first request that refers to it.
  await until(async () => (await compareAll(first)).every(({ kind }) => kind === 'equal'));
  expect(nodes.map(({ layout }) => layout.version)).toEqual([2, 2, 2, 2]);
  for (const node of nodes) adopt(node, 'both');
  await until(async () => nodes.every(({ trees }) => trees.ready(3)));
  const equal = expect.objectContaining({ kind: 'equal', mapNumber: 3 });
  expect(await compareAll(first)).toEqual([equal, equal, equal]);
  expect(holds(first)).toBe(keys.length);
  expect(first.store.tombstones.collected(gained)).toMatchObject({ diedMicros: 1_000 });

  for (const step of ['tidy', undefined] as const) for (const node of nodes) adopt(node, step);
  expect(first.trees.progress).toMatchObject({ partitions: 64, unbuilt: 0 });
  expect(last.trees.progress.partitions).toBe(0);
  expect(first.antiEntropy.rounds().map(({ peer }) => peer)).toEqual(['n2', 'n3']);
  expect((await compareAll(first)).map(({ kind }) => kind)).toEqual(['equal', 'equal']);
});
