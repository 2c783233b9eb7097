/**
 * Deleting a bucket and reusing its name must not resurrect old values, even from hints or from a node that was down.
 *
 * @module-tag slow
 */

import { expect, onTestFinished, test } from 'vitest';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { type LocalNode, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { MovingCluster, newPlaces } from '../support/clusters/moving-cluster.ts';
import { until } from '../support/clusters/real-cluster.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';

const failedPrecondition = 9;
const notFound = 5;
const all = { strength: { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_ALL } } as const;
const keyOf = (number: number) => ({ bucket: 'sessions', key: Buffer.from(`k${number}`) });

test('old values do not reappear when the name of a deleted bucket is reused', async () => {
  const cluster = new MovingCluster({ timeouts: { request_ms: 1_000, request_ms_max: 1_000 } });
  const places = await newPlaces();
  await cluster.startAll(places);
  const [n1, n2] = [cluster.get('n1'), cluster.get('n2')];
  const admin = n1.cluster;
  const create = () => admin.createBucket({ name: 'sessions', settings: {} });
  const value = { data: Buffer.from('old') };
  await create();
  // The first bucket deletion in a cluster requires every member to be up.
  await admin.createBucket({ name: 'carts', settings: {} });
  await admin.deleteBucket({ name: 'carts' });
  for (let i = 0; i < 15; i++) await retryingClient(n1).put({ key: keyOf(i), value });
  await cluster.stop('n3');
  for (let i = 15; i < 30; i++) await retryingClient(n1).put({ key: keyOf(i), value });
  const hints = async () => (await n1.diagnostic.getNodeStatus({})).gauges['hints_pending'];
  await until(async () => (await hints()) !== 0);

  await admin.deleteBucket({ name: 'sessions' });
  for (const { keyValue } of [n1, n2]) {
    await expect(keyValue.get({ key: keyOf(1) })).rejects.toMatchObject({ code: notFound });
    await expect(keyValue.put({ key: keyOf(1), value })).rejects.toMatchObject({ code: notFound });
  }
  await expect(create()).rejects.toMatchObject({ code: failedPrecondition });
  const isNameFree = async () =>
    (await admin.getClusterStatus({})).status?.droppedBuckets.includes('sessions') === false;
  await until(async () => (await hints()) === 0);
  expect(await isNameFree()).toBe(false);

  const n3 = await cluster.start('n3', places);
  await cluster.connected('n1', 'n2', 'n3');
  await until(isNameFree);
  await create();
  for (let i = 0; i < 30; i++) {
    const { versions } = await retryingClient(n3).get({ key: keyOf(i), options: all });
    expect(versions).toEqual([]);
  }
}, 180_000);

test('a recreated linearizable bucket serves no values that the leaders cached from the deleted one', async () => {
  const cluster = await startLocalNodes(3, {
    cluster: { id: 'local', partitions: 8 },
    timeouts: { request_ms: 400, request_ms_max: 1_000 },
  });
  onTestFinished(() => cluster.stop());
  const [n1, ...others] = cluster.nodes as [LocalNode, LocalNode, LocalNode];
  const { keyValue, cluster: admin } = n1.clients;
  const settings = { conflict_policy: 'linearizable' };
  const create = () => admin.createBucket({ name: 'locks', settings });
  const value = { data: Buffer.from('old'), contentType: '', metadata: {} };
  const keys = Array.from({ length: 30 }, (_, i) => ({ bucket: 'locks', key: Buffer.from(`k${i}`) }));
  await create();
  const retrying = retryingClient(n1.clients);
  for (const key of keys) await retrying.put({ key, value });
  // Two disks stall until the writes have timed out, and then complete them.
  const release = others.map(({ engine }) => engine.hold());
  const late = await Promise.allSettled(keys.map((key) => keyValue.put({ key, value })));
  expect(late.some(({ status }) => status === 'rejected')).toBe(true);
  for (const each of release) each();
  await admin.deleteBucket({ name: 'locks' });
  await until(async () => (await create()) !== undefined);
  const condition = { test: { $case: 'absent', value: true } } as const;
  for (const key of keys) await until(async () => (await keyValue.get({ key })).state === 3);
  for (const key of keys)
    expect(await retrying.put({ key, value, condition })).toMatchObject({ applied: true });
}, 180_000);
