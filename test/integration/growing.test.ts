/** Membership changes under client load, over real sockets. */

import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { type LocalNode, type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import type { Clients } from '../support/grpc/client-port.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';

const pollOptions = { timeout: 30_000, interval: 50 };
/** Limits the client's rate. The test reads back every key that the client writes. */
const writeIntervalMs = 10;
const all = { strength: { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_ALL } } as const;

const quorum = {
  strength: { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM },
} as const;

/** The key range of the tombstone index. See storage/stores/tombstone-store.ts. */
const [tombstonePrefix, behindTombstones] = [Uint8Array.of(5), Uint8Array.of(6)];

const keyOf = (number: number) => ({ bucket: '', key: Buffer.from(`k${number}`) });

async function start(count: number, settings = {}): Promise<LocalNodes> {
  const cluster = await startLocalNodes(count, { anti_entropy: { interval_ms: 1_000 }, ...settings });
  onTestFinished(() => cluster.stop());
  return cluster;
}

async function change({ cluster }: Clients, wish: Parameters<Clients['cluster']['planChange']>[0]) {
  const { plan } = await cluster.planChange(wish);
  await cluster.applyChange({ planId: plan?.id ?? '' });
}

async function settled({ cluster }: Clients): Promise<void> {
  await expect
    .poll(async () => {
      const { status } = await cluster.getClusterStatus({});
      return status?.change?.step ?? 0;
    }, pollOptions)
    .toBe(0);
}

test('one node joins and another leaves while clients write', async () => {
  const cluster = await start(3);
  const [first] = cluster.nodes;
  const { clients } = first as (typeof cluster.nodes)[number];
  for (let i = 0; i < 150; i++)
    await clients.keyValue.put({ key: keyOf(i), value: { data: Buffer.from(`v${i}`) } });

  const joining = cluster.join('n4');
  await expect
    .poll(
      async () => (await clients.cluster.getClusterStatus({})).status?.members.map(({ id }) => id),
      pollOptions,
    )
    .toContain('n4');
  let written = 150;
  let writing = true;
  const writer = (async () => {
    while (writing) {
      await clients.keyValue.put({ key: keyOf(written), value: { data: Buffer.from(`v${written}`) } });
      written++;
      await sleep(writeIntervalMs);
    }
  })();
  await change(clients, { add: ['n4'] });
  const fourth = await joining;
  await settled(clients);
  await change(fourth.clients, { remove: ['n2'] });
  await settled(fourth.clients);
  writing = false;
  await writer;

  const { topology } = await fourth.clients.topology.getTopology({});
  expect(topology?.nodes.map(({ id }) => id)).toEqual(['n1', 'n3', 'n4']);
  for (let i = 0; i < written; i++) {
    const { versions } = await fourth.clients.keyValue.get({ key: keyOf(i), options: all });
    expect(versions).toMatchObject([{ body: { $case: 'value', value: { data: Buffer.from(`v${i}`) } } }]);
  }
});

test('the last of three nodes recovers the cluster, and two new nodes replace the lost ones', async () => {
  const cluster = await start(3);
  const [n1, n2, n3] = cluster.nodes as [LocalNode, LocalNode, LocalNode];
  const keys = Array.from({ length: 200 }, (_, number) => keyOf(number));
  const value = { data: Buffer.from('v') };
  for (const key of keys) await n1.clients.keyValue.put({ key, value, options: all });
  await Promise.all([n1, n2].map(({ node }) => node.stop({ deadlineMs: 0 })));

  const { clients } = n3;
  const lost = ['n1', 'n2'];
  const recovered = await vi.waitFor(
    () => clients.cluster.recoverCluster({ lost, confirm: 'local' }),
    pollOptions,
  );
  expect(recovered).toMatchObject({ mapNumber: 2_000_000, deciders: ['n3'], partitionsWithOneCopy: 64 });
  const joining = ['n4', 'n5'].map((id) => cluster.join(id));
  const replace = [
    { oldId: 'n1', newId: 'n4' },
    { oldId: 'n2', newId: 'n5' },
  ];
  await vi.waitFor(() => change(clients, { replace, lost }), pollOptions);
  const [n4] = await Promise.all(joining);
  await settled(clients);
  for (const key of keys) {
    const { versions } = await (n4 as LocalNode).clients.keyValue.get({ key, options: quorum });
    expect(versions).toMatchObject([{ body: { $case: 'value', value } }]);
  }
});

test('garbage-collects tombstones whose clocks include a former replica', {
  tags: 'slow',
  timeout: 120_000,
}, async () => {
  const cluster = await start(3, {
    tombstones: { grace_ms: 11_000 },
    timeouts: { request_ms_max: 1_000, request_ms: 1_000 },
    hints: { age_ms_max: 1_000 },
  });
  const keys = Array.from({ length: 60 }, (_, number) => keyOf(number));
  // Each node coordinates a third of the writes.
  const writers = cluster.nodes.map(({ clients }) => retryingClient(clients));
  for (const [number, key] of keys.entries())
    await writers[number % 3]?.put({ key, value: { data: Buffer.from('v') } });
  const { clients } = cluster.nodes[0] as (typeof cluster.nodes)[number];
  const joining = cluster.join('n4');
  await expect
    .poll(async () => (await clients.cluster.getClusterStatus({})).status?.members.length, pollOptions)
    .toBe(4);
  await change(clients, { add: ['n4'] });
  const nodes = [...cluster.nodes, await joining];
  await settled(clients);
  for (const key of keys) await retryingClient(clients).delete({ key });
  const left = async (): Promise<number> => {
    let count = 0;
    for (const { engine } of nodes)
      for await (const _ of engine.entries({ from: tombstonePrefix, to: behindTombstones })) count++;
    return count;
  };
  expect(await left()).toBeGreaterThanOrEqual(keys.length);
  await expect.poll(left, { timeout: 60_000, interval: 500 }).toBe(0);
});
