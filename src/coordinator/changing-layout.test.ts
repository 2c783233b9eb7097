import { expect, test } from 'vitest';
import {
  bucket,
  CoordinatedCluster,
  madeOf,
  queued,
  recordKey,
  recordOf,
  timeoutMs,
} from '../../test/support/clusters/coordinated-cluster.ts';

/** Moves the replica to the next cluster map, which node `a` receives later. */
function behind(cluster: CoordinatedCluster, name: string, adopt: () => void): void {
  const replica = cluster.of(name);
  replica.reading = 'wrong-layout';
  replica.merging = 'wrong-layout';
  cluster.env.timers.after(20, () => {
    replica.reading = 'answer';
    replica.merging = 'answer';
    adopt();
  });
}

test('retries a read under the newer map when a replica rejects the old one', async () => {
  const cluster = new CoordinatedCluster('abc', { fallbacks: 'd' });
  cluster.of('d').record = recordOf(5);
  behind(cluster, 'b', () => cluster.adopt('abd'));
  cluster.down.add(cluster.of('c').node);
  const result = await cluster.end(cluster.read('all', { strength: { kind: 'level', level: 'quorum' } }));
  expect(result).toMatchObject({ report: { mapVersion: 5 } });
  // Under the old map, this node would not have been queried.
  expect(cluster.of('c').calls).toEqual([]);
});

test('a read fails if the newer map does not arrive in time', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('b').reading = 'wrong-layout';
  expect(await cluster.end(cluster.read('all'))).toMatchObject({ kind: 'replica-failure' });
});

test('retries an inspection under the newer map when a replica rejects the old one', async () => {
  const cluster = new CoordinatedCluster('abc', { fallbacks: 'd' });
  cluster.of('d').record = recordOf(5);
  behind(cluster, 'a', () => cluster.adopt('abd'));
  expect(await cluster.end(cluster.coordinator.inspect(recordKey, bucket, timeoutMs))).toMatchObject([
    { node: 'a', response: { kind: 'absent' } },
    { node: 'b', response: { kind: 'absent' } },
    { node: 'd', response: { kind: 'found' } },
  ]);
});

test('an inspection reports the other replicas before its deadline if the newer map does not arrive', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('b').reading = 'wrong-layout';
  const deadlineMs = cluster.env.clock.monotonicMs() + timeoutMs;
  expect(await cluster.end(cluster.coordinator.inspect(recordKey, bucket, deadlineMs))).toMatchObject([
    { response: { kind: 'absent' } },
    { response: { kind: 'unreachable' } },
    { response: { kind: 'absent' } },
  ]);
  expect(cluster.env.clock.monotonicMs()).toBeLessThan(deadlineMs);
});

test('an inspection is not retried after a hung replica has used up its time', async () => {
  const cluster = new CoordinatedCluster('abc');
  behind(cluster, 'a', () => cluster.adopt('abc'));
  cluster.of('c').reading = 'silent';
  await cluster.end(
    cluster.coordinator.inspect(recordKey, bucket, cluster.env.clock.monotonicMs() + timeoutMs),
  );
  expect(cluster.of('b').calls).toEqual(['read']);
});

test('in the joint phase a write must meet its level in both the old and the new replicas', async () => {
  const cluster = new CoordinatedCluster('abc', { fallbacks: 'de' });
  cluster.adopt('abc', 'joint', 'ade');
  for (const name of 'de') cluster.of(name).merging = 'silent';
  expect(await cluster.end(cluster.write('quorum'))).toMatchObject({
    kind: 'quorum-timeout',
    outcome: 'unknown',
  });
  cluster.of('d').merging = 'answer';
  expect(await cluster.end(cluster.write('quorum'))).toMatchObject({ kind: 'written' });
});

test('learners receive a write but do not count toward its level', async () => {
  const cluster = new CoordinatedCluster('abc', { fallbacks: 'd' });
  cluster.adopt('abc', 'copy', 'abd');
  for (const name of 'bc') cluster.of(name).merging = 'silent';
  expect(await cluster.end(cluster.write('quorum'))).toMatchObject({ kind: 'quorum-timeout', answered: 1 });
  expect(cluster.of('d').calls).toEqual(['merge']);
});

test('resends the same version and restarts the count when a replica has a newer map', async () => {
  const cluster = new CoordinatedCluster('abc', { fallbacks: 'd' });
  cluster.of('c').merging = 'silent';
  behind(cluster, 'b', () => cluster.adopt('abd'));
  let made = 0;
  cluster.coordinate = () => {
    made++;
    return queued(madeOf(recordOf(9)));
  };
  expect(await cluster.end(cluster.write('all'))).toMatchObject({
    kind: 'written',
    report: { acked: 3, mapVersion: 5 },
  });
  expect(made).toBe(1);
  expect(cluster.of('d').record).toEqual(recordOf(9));
});

test('stores hints for replicas that rejected a write if the newer map does not arrive in time', async () => {
  const cluster = new CoordinatedCluster('abcde');
  for (const name of 'de') cluster.of(name).merging = 'wrong-layout';
  expect(await cluster.end(cluster.write('quorum'))).toMatchObject({ report: { acked: 3 } });
  cluster.env.advance(timeoutMs);
  await new Promise((resolve) => setImmediate(resolve));
  expect(cluster.missed.map(({ node }) => node)).toEqual(['d', 'e']);
});

test('replicas fsync a write whose coordinating node fsynced it but is no longer a replica', async () => {
  const cluster = new CoordinatedCluster('abc', { fallbacks: 'd' });
  cluster.of('c').merging = 'silent';
  behind(cluster, 'b', () => cluster.adopt('bcd'));
  const written = await cluster.end(cluster.write('quorum', { durability: 'sync-one' }));
  expect(written).toMatchObject({ kind: 'written', report: { synced: 2, mapVersion: 5 } });
});

test('a write that was queued during a map change starts under the new map', async () => {
  const cluster = new CoordinatedCluster('abc', { fallbacks: 'd' });
  cluster.prepare = () => {
    cluster.adopt('bcd');
    cluster.prepare = () => undefined;
    return Promise.resolve();
  };
  const forwarded = { kind: 'result', bytes: Uint8Array.of(7) } as const;
  cluster.of('b').forwarding = forwarded;
  // Node a is no longer a replica.
  expect(await cluster.end(cluster.write('quorum'))).toEqual({ kind: 'forwarded', result: forwarded.bytes });
});

test('a forwarded write is forwarded again only under a newer map', async () => {
  const cluster = new CoordinatedCluster('bcd', { fallbacks: 'a' });
  cluster.of('b').forwarding = { kind: 'result', bytes: Uint8Array.of(7) };
  expect(await cluster.end(cluster.write('quorum', { forwardedUnder: 3 }))).toMatchObject({
    kind: 'forwarded',
  });
  expect(await cluster.end(cluster.write('quorum', { forwardedUnder: 4 }))).toMatchObject({
    kind: 'invalid',
  });
});
