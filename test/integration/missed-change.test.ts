/** A member that was declared lost returns with its data, after the others have aborted the change that it took part in. */

import { afterEach, expect, test } from 'vitest';
import { parseConfig } from '../../src/config/parse-config.ts';
import { nodeId } from '../../src/core/identity.ts';
import { stableOwnerClass } from '../../src/core/layout/owner-class.ts';
import { recordKeyOf } from '../../src/core/layout/record-key.ts';
import { MemoryNetwork } from '../../src/env/memory-network.ts';
import { systemEnv } from '../../src/env/system-env.ts';
import { type NodeParts, wireNode } from '../../src/node/wiring/wiring.ts';
import { ControlledEngine } from '../support/fakes/controlled-engine.ts';

/** Keeps its data when the node stops. */
class Disk extends ControlledEngine {
  override async close(): Promise<void> {}
}

const ids = ['n1', 'n2', 'n3', 'n4'];
const network = new MemoryNetwork({ env: systemEnv() });
const nodes = new Map<string, NodeParts>();
const of = (id: string): NodeParts => nodes.get(id) as NodeParts;
const keys = Array.from({ length: 300 }, (_, at) => recordKeyOf('default', Buffer.from(`key ${at}`)));

async function start(id: string, disk: Disk): Promise<void> {
  const file = {
    node: id,
    cluster: { id: 'test', replication: 2, partitions: 64 },
    members: ids.map((member, at) => ({ id: member, host: `127.0.0.${at + 1}`, peer_port: 7501 + at })),
    heartbeat: { interval_ms: 50 },
    failure_detector: { acceptable_pause_ms: 200, suspicion_ms: 500 },
    gossip: { interval_ms: 50 },
    storage: { engine: 'memory' },
  };
  const { config } = parseConfig({ file: { name: 'test', text: JSON.stringify(file) } });
  const parts = await wireNode(config, { network, openEngine: async () => disk });
  nodes.set(id, parts);
  await parts.peers.start(parts.peerCalls);
  await parts.peers.joined;
  await parts.store.identity.acceptLayout();
  await parts.store.identity.saveHighWater(parts.env.clock.wallMicros() + 60_000_000);
  parts.background.start();
  parts.trees.start();
  parts.reconfiguration.start();
  parts.changePart.start();
}

async function stop(id: string): Promise<void> {
  const { reconfiguration, waitingNodes, changePart, background, peers, trees, store } = of(id);
  nodes.delete(id);
  reconfiguration.stop();
  waitingNodes.stop();
  const ended = changePart.stop();
  background.stop();
  await peers.stop();
  await ended;
  await trees.stop();
  await store.close();
}

afterEach(async () => {
  for (const id of [...nodes.keys()]) await stop(id);
});

test('drops the records copied for an aborted change, because their keys may be deleted before it replicates them again', async () => {
  const disks = new Map(ids.map((id) => [id, new Disk()]));
  for (const [id, disk] of disks) await start(id, disk);
  await expect
    .poll(() => ids.every((id) => ids.every((other) => of(id).peers.isUp(nodeId(other)))))
    .toBe(true);
  const replicasOf = (key: Uint8Array) =>
    of('n1').layout.placementFor(stableOwnerClass(2)).homes(of('n1').records.place(key).partition);
  for (const key of keys) {
    const [first, second] = replicasOf(key).map(of) as [NodeParts, NodeParts];
    for (let wait = first.replica.prepare(); wait !== undefined; wait = first.replica.prepare()) await wait;
    const causality = { kind: 'blind', mode: 'overwrite' } as const;
    const intent = { value: key, causality, expiry: { kind: 'never' }, requestId: undefined } as const;
    const { outcome } = first.replica.coordinate(first.records.place(key), intent, {
      sync: true,
      forgetCorrupt: false,
    });
    if (outcome.kind !== 'written') throw new Error(outcome.kind);
    await second.records.merge(key, outcome.bytes, { sync: true, restoreCorrupt: false });
  }
  const { administration } = of('n1').reconfiguration;
  /** Returns the keys that n2 stores but is not a replica of. */
  const foreign = () =>
    keys.filter(
      (key) => !replicasOf(key).includes(nodeId('n2')) && of('n2').records.readStored(key).kind === 'found',
    );

  await expect
    .poll(async () => {
      const plan = await administration.plan({ weights: { n2: 3 } });
      return plan.kind === 'planned' && (await administration.apply(plan.id)).kind;
    })
    .toBe('decided');
  await expect.poll(() => foreign().length, { interval: 5 }).toBeGreaterThan(20);
  await stop('n2');
  await expect.poll(async () => (await administration.abort({ lost: [nodeId('n2')] })).kind).toBe('decided');
  await expect.poll(() => of('n1').layout.map.change).toBe(undefined);

  await start('n2', disks.get('n2') as Disk);
  await expect.poll(() => of('n2').layout.version).toBe(of('n1').layout.version);
  expect(foreign()).toEqual([]);
});
