import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import {
  bucket,
  CoordinatedCluster,
  madeOf,
  queued,
  recordOf,
  timeoutMs,
} from '../../test/support/clusters/coordinated-cluster.ts';
import { encodeRecord } from '../core/causality/record-codec.ts';
import { nodeId } from '../core/identity.ts';
import { EngineError } from '../storage/engine.ts';

/** Sets up a coordinating replica whose disk the test controls. */
function slowDisk(cluster: CoordinatedCluster): PromiseWithResolvers<void> {
  const disk = Promise.withResolvers<void>();
  cluster.coordinate = () => queued(madeOf(recordOf(9)), disk.promise);
  return disk;
}

test('replicates in parallel with the local disk write and responds only after it', async () => {
  const cluster = new CoordinatedCluster('abc');
  const disk = slowDisk(cluster);
  let responded = false;
  const writing = cluster.write('quorum').finally(() => {
    responded = true;
  });
  await expect.poll(() => cluster.of('c').calls).toEqual(['merge']);
  for (let ms = 0; ms < 10; ms++) {
    await new Promise((resolve) => setImmediate(resolve));
    cluster.env.advance(1);
  }
  expect([cluster.of('b').calls, responded]).toEqual([['merge'], false]);
  disk.resolve();
  expect(await cluster.end(writing)).toMatchObject({ kind: 'written', report: { acked: 3, synced: 3 } });
});

test('the outcome is unknown if the local disk times out or fails, because other replicas have the write', async () => {
  const slow = new CoordinatedCluster('abc');
  slowDisk(slow);
  expect(await slow.end(slow.write('quorum'))).toMatchObject({ kind: 'expired', outcome: 'unknown' });
  expect(slow.of('b').calls).toEqual(['merge']);
  const broken = new CoordinatedCluster('abc');
  broken.coordinate = () =>
    queued(madeOf(recordOf(9)), Promise.reject(new EngineError('io-error', 'the disk is gone')));
  expect(await broken.end(broken.write('quorum'))).toMatchObject({
    kind: 'storage-failed',
    outcome: 'unknown',
  });
});

test('a write responds when its level is met but still goes to all replicas', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('c').merging = 'silent';
  const result = await cluster.end(cluster.write('quorum'));
  expect(result).toMatchObject({
    kind: 'written',
    versionsHeld: 1,
    report: { acked: 2, synced: 2, mapVersion: 4 },
  });
  expect([cluster.of('b').calls, cluster.of('c').calls]).toEqual([['merge'], ['merge']]);
});

test('a write with unresponsive replicas times out with an unknown outcome and leaks no timer', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('b').merging = 'silent';
  cluster.of('c').merging = 'lost';
  const failure = await cluster.end(cluster.write('quorum', { deadlineMs: 100 }));
  expect(failure).toMatchObject({ kind: 'quorum-timeout', outcome: 'unknown', required: 2, answered: 1 });
  expect(cluster.env.clock.monotonicMs()).toBeLessThan(110);
  cluster.env.advance(5_000);
  expect(cluster.env.timersPending).toBe(0);
});

test('an acknowledgment without an fsync does not count if the durability requires one', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('b').merge = (_key, _bytes, _options, _timeoutMs, done) =>
    done({ kind: 'merged', changed: true, synced: false });
  cluster.of('c').merging = 'storage-failed';
  const failure = await cluster.end(cluster.write('quorum'));
  expect(failure).toMatchObject({ kind: 'replica-failure', outcome: 'unknown', answered: 1 });
});

test('duplicate responses from a replica count once', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('b').stutters = true;
  cluster.of('c').merging = 'lost';
  const failure = await cluster.end(cluster.write('all'));
  expect(failure).toMatchObject({ kind: 'replica-failure', answered: 2 });
});

test('a hung local disk gives an unknown outcome, and a replayed version is replicated late', async () => {
  const cluster = new CoordinatedCluster('abc');
  const disk = Promise.withResolvers<void>();
  cluster.coordinate = () => queued({ ...madeOf(recordOf(9)), replayed: true }, disk.promise);
  const failure = await cluster.end(cluster.write('quorum'));
  expect(failure).toEqual({ kind: 'expired', outcome: 'unknown' });
  expect(cluster.of('b').calls).toEqual([]);
  disk.resolve();
  await new Promise((resolve) => setImmediate(resolve));
  expect([cluster.of('b').record, cluster.of('c').record]).toEqual([recordOf(9), recordOf(9)]);
  expect(cluster.env.timersPending).toBe(0);
});

test('a write that could not start before its deadline never starts', async () => {
  const cluster = new CoordinatedCluster('abc');
  const turn = Promise.withResolvers<void>();
  let isMade = false;
  cluster.prepare = () => turn.promise;
  cluster.coordinate = () => {
    isMade = true;
    return queued(madeOf(recordOf(9)));
  };
  const failure = await cluster.end(cluster.write('quorum'));
  expect(failure).toEqual({ kind: 'expired', outcome: 'not-applied' });
  cluster.prepare = () => undefined;
  turn.resolve();
  await new Promise((resolve) => setImmediate(resolve));
  expect([isMade, cluster.of('b').calls]).toEqual([false, []]);
});

test('stores a hint for every replica that may have missed a write, but not for one that rejected it', async () => {
  for (const reason of ['not-sent', 'lost', 'timed-out', 'overloaded', 'storage-failed'] as const) {
    const cluster = new CoordinatedCluster('abc');
    cluster.of('c').merging = reason;
    expect(await cluster.end(cluster.write('quorum'))).toMatchObject({ report: { acked: 2, hinted: 0 } });
    expect(cluster.missed).toEqual([
      { node: nodeId('c'), record: encodeRecord(recordOf(9), crc32), sync: true },
    ]);
  }
  for (const reason of ['record-corrupt', 'rejected'] as const) {
    const cluster = new CoordinatedCluster('abc');
    cluster.of('c').merging = reason;
    expect(await cluster.end(cluster.write('quorum'))).toMatchObject({ report: { acked: 2 } });
    expect(cluster.missed).toEqual([]);
  }
});

test('stores hints after the response, and also for a failed write', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('c').merging = 'silent';
  expect(await cluster.end(cluster.write('quorum', { durability: 'buffered' }))).toMatchObject({
    report: { acked: 2 },
  });
  expect(cluster.missed).toEqual([]);
  cluster.env.advance(timeoutMs);
  expect(cluster.missed).toMatchObject([{ node: 'c', sync: false }]);

  const failing = new CoordinatedCluster('abc');
  for (const name of ['b', 'c']) failing.of(name).merging = 'lost';
  expect(await failing.end(failing.write('quorum'))).toMatchObject({ kind: 'replica-failure' });
  expect(failing.missed.map(({ node }) => node)).toEqual(['b', 'c']);
});

test('raises the sibling alarm at the warning threshold but not below it', async () => {
  const cluster = new CoordinatedCluster('abc');
  await cluster.end(cluster.write('one'));
  expect(cluster.siblingAlarms).toBe(0);
  await cluster.end(cluster.write('one', { bucket: { ...bucket, siblingsWarn: 1 } }));
  expect(cluster.siblingAlarms).toBe(1);
});

test('a write that times out while catching up is not applied', async () => {
  const cluster = new CoordinatedCluster('abc');
  let tries = 0;
  cluster.coordinate = () => {
    tries++;
    return queued({ kind: 'rejected', why: 'must-read', record: undefined });
  };
  const epochs = Promise.withResolvers<void>();
  cluster.prepare = () => (tries === 0 ? undefined : epochs.promise);
  expect(await cluster.end(cluster.write('quorum'))).toEqual({ kind: 'expired', outcome: 'not-applied' });
  cluster.prepare = () => undefined;
  epochs.resolve();
  await new Promise((resolve) => setImmediate(resolve));
  expect(tries).toBe(1);
});
