// @module-tag slow

import { expect, test } from 'vitest';
import { GetResponse_State as State } from '../../../src/gen/kindred/v1/kv.ts';
import { LongRunning_State } from '../../../src/gen/kindred/v1/operation.ts';
import { Handoff, WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { at, increment, keyOf, names, ttl } from './harness/requests.ts';
import { localBucket, locks, noAntiEntropy } from './harness/settings.ts';
import { type ClusterOptions, SimulatedCluster } from './harness/simulated-cluster.ts';

test('a range deletion skips rewritten linearizable keys, and ignores those that have expired', async () => {
  const cluster = await SimulatedCluster.start({ buckets: [locks] });
  const [rewritten, expiring] = [names(6, 'locks:r'), names(6, 'locks:e')];
  // The keys of a group are listed together, before the first of them is deleted.
  const group = Buffer.from('g');
  const put = (name: string, more = {}): Promise<unknown> =>
    cluster.put('n1', name, 'v', { key: { bucket: 'locks', group, groupKey: Buffer.from(name) }, ...more });
  for (const name of rewritten) await put(name);
  for (const name of expiring) await put(name, ttl(2));

  const { operations } = cluster.node('n1');
  const { operation } = await operations.startDelete({
    range: { bucket: 'locks', group },
    keysPerSecondMax: 1,
  });
  await cluster.advance(200);
  for (const name of rewritten) await put(name);
  const counters = await cluster.eventually(async () => {
    const now = await operations.getOperation({ id: operation?.id ?? '' });
    expect(now.operation?.state).toBe(LongRunning_State.STATE_DONE);
    return now.operation?.counters;
  });
  expect(counters).toMatchObject({ keys_seen: 12, keys_skipped: 6, keys_left: 0 });
  expect(counters?.['keys_deleted']).toBeLessThan(6);
});

/** Waits for the end of an operation on n1. */
function ended(cluster: SimulatedCluster, id = '') {
  return cluster.eventually(async () => {
    const { operation } = await cluster.node('n1').operations.getOperation({ id });
    expect(operation?.state).not.toBe(LongRunning_State.STATE_RUNNING);
    return operation;
  });
}

test('a range deletion deletes a linearizable key that has outlived its expiration time', async () => {
  const cluster = await SimulatedCluster.start({ buckets: [locks] });
  await cluster.put('n1', 'locks:expired', 'v', ttl(1));
  await cluster.put('n1', 'locks:overdue', 'v', ttl(60));
  await cluster.delete('n1', 'locks:deleted');
  await cluster.advance(5_000);
  await cluster.stop(...cluster.ids);
  await cluster.advance(60_000);
  await cluster.start(...cluster.ids);
  expect(await cluster.get('n1', 'locks:overdue')).toEqual(['v']);
  const { operations } = cluster.node('n1');
  const { operation } = await operations.startDelete({ range: { bucket: 'locks' }, wholeBucket: true });
  const counters = (await ended(cluster, operation?.id))?.counters;
  expect(counters).toEqual({ keys_seen: 1, keys_deleted: 1, keys_skipped: 0, keys_left: 0 });
  expect(await cluster.get('n1', 'locks:overdue')).toEqual([]);
});

test('a range deletion does not continue in a new bucket with the same name', async () => {
  const cluster = await SimulatedCluster.start();
  const { admin, operations } = cluster.node('n1');
  const keys = names(40, 'b:k');
  const fill = async (): Promise<void> => {
    await cluster.eventually(() => admin.createBucket({ name: 'b' }));
    for (const key of keys) await cluster.put('n1', key, 'v');
  };
  await fill();
  const request = { range: { bucket: 'b' }, wholeBucket: true, keysPerSecondMax: 1 };
  const { operation } = await operations.startDelete(request);
  await admin.deleteBucket({ name: 'b' });
  await fill();
  const end = await ended(cluster, operation?.id);
  for (const key of keys) expect(await cluster.get('n1', key)).toEqual(['v']);
  expect(end?.error?.message).toContain('bucket "b" has been deleted');
});

/** Returns a cluster in which only n1 and n2 have the latest value of the key, and nothing repairs n3. */
async function withStaleReplica(key: string, options: ClusterOptions = {}): Promise<SimulatedCluster> {
  const cluster = await SimulatedCluster.start({ settings: noAntiEntropy, ...options });
  await cluster.put('n1', key, 'old', at('all'));
  cluster.hold(({ to, call }) => to === 'n3' && call.$case === 'merge');
  await cluster.put('n1', key, 'latest');
  return cluster;
}

test('a blind delete at QUORUM removes a value that its replica has missed', async () => {
  const cluster = await withStaleReplica('k');
  await cluster.kill('n1');
  await cluster.delete('n3', 'k');
  expect(await cluster.get('n2', 'k')).toEqual([]);
});

test('a blind delete removes a missed value although the disks are too full to copy it', async () => {
  const cluster = await withStaleReplica('k');
  await cluster.kill('n1');
  for (const { process } of cluster.running) process.diskLevel = 'full';
  await cluster.advance(4_000);
  await cluster.delete('n3', 'k');
  expect(await cluster.get('n2', 'k')).toEqual([]);
});

test('a blind delete at ALL removes a value that only one replica has', async () => {
  const cluster = await SimulatedCluster.start({ settings: noAntiEntropy });
  cluster.hold(({ from, call }) => from === 'n1' && call.$case === 'merge');
  await cluster.put('n1', 'k', 'v', at('one'));
  await cluster.delete('n3', 'k', at('all'));
  expect(await cluster.get('n2', 'k', at('all'))).toEqual([]);
});

test('a blind delete is not applied if it cannot read a quorum, unless its level needs none', async () => {
  const cluster = await withStaleReplica('k');
  cluster.hold(({ call }) => call.$case === 'read');
  await expect(cluster.delete('n3', 'k')).rejects.toMatchObject({
    detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED },
  });
  expect(await cluster.get('n3', 'k', at('one'))).toEqual(['old']);
  for (const options of [at('one'), at('any'), at('quorum', { handoff: Handoff.HANDOFF_SLOPPY })])
    await cluster.delete('n3', 'k', options);
  expect(await cluster.get('n3', 'k', at('one'))).toEqual([]);
});

test('a blind delete does not wait for one silent replica', async () => {
  for (const silent of ['n1', 'n2']) {
    const cluster = await withStaleReplica('k');
    cluster.hold(({ to }) => to === silent);
    const startedMs = cluster.nowMs;
    await cluster.delete('n3', 'k');
    expect(cluster.nowMs - startedMs).toBeLessThan(500);
  }
});

test('a new cluster accepts a blind delete before its second region has started', async () => {
  const cluster = new SimulatedCluster({
    regions: { eu: 3, us: 3 },
    buckets: [localBucket('b', { eu: 3, us: 3 })],
    settings: { anti_entropy: { interval_ms: 2_000, sync_empty_store: false } },
  });
  await cluster.start('eu');
  await cluster.put('eu1', 'b:k', 'v');
  await cluster.delete('eu2', 'b:k');
  await cluster.start('us');
  expect(await cluster.eventually(() => cluster.get('eu3', 'b:k'))).toEqual([]);
});

test('a delete at ONE fails on a replica that lacks the key and reaches no quorum, because it may have missed a counter', async () => {
  const cluster = await SimulatedCluster.start({ settings: noAntiEntropy });
  await cluster.put('n1', 'session', 'ann', at('all'));
  await cluster.stop('n1');
  await cluster.node('n2').keyValue.update({ key: keyOf('visits'), changes: increment() });
  await cluster.kill('n2', 'n3');
  await cluster.start('n1');
  await expect(cluster.delete('n1', 'visits', at('one'))).rejects.toThrow('was not executed');
  await expect(cluster.delete('n1', 'session', at('one'))).resolves.toBeDefined();
});

test("a delete at ONE removes the cluster's first counter, although its replica has missed it", async () => {
  const cluster = await SimulatedCluster.start({ settings: noAntiEntropy });
  await cluster.stop('n1');
  await cluster.node('n2').keyValue.update({ key: keyOf('visits'), changes: increment() });
  await cluster.stop('n2');
  await cluster.start('n1');
  await cluster.delete('n1', 'visits', at('one'));
  expect((await cluster.node('n1').keyValue.get({ key: keyOf('visits') })).state).toBe(State.STATE_ABSENT);
});
