/**
 * Linearizable keys that lose a majority of their replicas are unavailable until an operator recovers the cluster. Revisions are
 * never reused.
 *
 * @module-tag slow
 */

import { rmSync } from 'node:fs';
import { createClient } from 'nice-grpc';
import { expect, onTestFinished, test, vi } from 'vitest';
import { ClusterServiceDefinition } from '../../src/gen/kindred/v1/cluster.ts';
import { type LocalNode, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';
import { failureOf } from '../support/grpc/client-port.ts';

const pollOptions = { timeout: 60_000, interval: 50 };
const buckets = [{ name: 'locks', conflict_policy: 'linearizable' }];
const keys = Array.from({ length: 40 }, (_, number) => ({ bucket: 'locks', key: Buffer.from(`k${number}`) }));
const value = { data: Buffer.from('v'), contentType: '', metadata: {} };

test('replaces two of three nodes and adds another while the keys of a partition have different ballots', async () => {
  const settings = { buckets, anti_entropy: { interval_ms: 500 }, cluster: { id: 'local', partitions: 8 } };
  const cluster = await startLocalNodes(3, settings);
  onTestFinished(() => cluster.stop());
  const [n1, n2, n3] = cluster.nodes as [LocalNode, LocalNode, LocalNode];
  const revisions: number[] = [];
  for (const key of keys) revisions.push((await n1.clients.keyValue.put({ key, value })).revision ?? 0);
  await n1.node.stop({ deadlineMs: 0 });
  // Other nodes take over n1's partitions with higher ballots, and rewrite half of the keys.
  for (let index = 0; index < keys.length; index += 2) {
    const key = keys[index] as (typeof keys)[number];
    const { revision = 0 } = await vi.waitFor(() => n2.clients.keyValue.put({ key, value }), pollOptions);
    revisions[index] = revision;
  }
  await n2.node.stop({ deadlineMs: 0 });

  const { cluster: service, keyValue } = n3.clients;
  const lost = ['n1', 'n2'];
  await vi.waitFor(() => service.recoverCluster({ lost, confirm: 'local' }), pollOptions);
  const joining = ['n4', 'n5'].map((id) => cluster.join(id));
  const replace = [
    { oldId: 'n1', newId: 'n4' },
    { oldId: 'n2', newId: 'n5' },
  ];
  await vi.waitFor(async () => {
    const { plan } = await service.planChange({ replace, lost });
    await service.applyChange({ planId: plan?.id ?? '' });
  }, pollOptions);
  await Promise.all(joining);
  for (const [index, key] of keys.entries()) {
    const read = await vi.waitFor(() => keyValue.get({ key }), pollOptions);
    expect(read).toMatchObject({ state: 1, revision: revisions[index] });
    if (index % 3 > 0) continue;
    const { revision = 0 } = await vi.waitFor(() => keyValue.put({ key, value }), pollOptions);
    // The revision must be greater than any that the lost nodes could have issued.
    expect(revision / 2 ** 26).toBeGreaterThan(2 ** 18);
    revisions[index] = revision;
  }

  const sixth = cluster.join('n6');
  await vi.waitFor(async () => {
    const { plan } = await service.planChange({ add: ['n6'] });
    await service.applyChange({ planId: plan?.id ?? '' });
  }, pollOptions);
  const { clients } = await sixth;
  await expect
    .poll(async () => (await service.getClusterStatus({})).status?.change?.step ?? 0, pollOptions)
    .toBe(0);
  for (const [index, key] of keys.entries())
    expect(await clients.keyValue.get({ key })).toMatchObject({ state: 1, revision: revisions[index] });
});

test('rejects writes until recovery after two of three nodes restart with empty disks', async () => {
  const flags = ['--set', `buckets=${JSON.stringify(buckets)}`, '--set', 'anti_entropy.interval_ms=500'];
  await using cluster = await RealCluster.start({ flags });
  const [n1, n2, n3] = cluster.nodes as [RealNode, RealNode, RealNode];
  const key = keys[0] as (typeof keys)[number];
  await until(async () => (await n1.keyValue.put({ key, value })).applied === true);
  for (const node of [n2, n3]) {
    await node.kill('SIGKILL');
    rmSync(node.data, { recursive: true });
    node.start();
  }
  await cluster.ready();
  const failure = await failureOf((options) => n1.keyValue.put({ key, value }, options));
  expect(failure).toMatchObject({ code: 14, detail: { reason: 1, writeOutcome: 1 } });

  const service = createClient(ClusterServiceDefinition, n1.channel);
  await vi.waitFor(() => service.recoverCluster({ lost: [], confirm: 'test' }), pollOptions);
  const { revision = 0 } = await vi.waitFor(() => n2.keyValue.put({ key, value }), pollOptions);
  expect(revision / 2 ** 26).toBeGreaterThan(2 ** 18);
});
