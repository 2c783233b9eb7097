import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import {
  bucket,
  CoordinatedCluster,
  recordKey,
  recordOf,
  timeoutMs,
} from '../../test/support/clusters/coordinated-cluster.ts';
import { contextOf, emptyContext } from '../core/causality/record.ts';
import { encodeRecord } from '../core/causality/record-codec.ts';
import { nodeId, replicaId } from '../core/identity.ts';
import type { ReadOperation } from './operation.ts';

test('a quorum read repairs before it responds', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('b').record = recordOf(5);
  const result = await cluster.end(cluster.read('quorum'));
  expect(result).toMatchObject({
    record: recordOf(5),
    report: { agreed: 1, answered: 2, repairStarted: true },
  });
  expect(cluster.of('a').record).toEqual(recordOf(5));
  expect(cluster.env.timersPending).toBe(0);
});

test('a quorum read does not respond until the stale replica has stored the repair', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('b').record = recordOf(5);
  const repairs: (() => void)[] = [];
  cluster.of('a').merge = (_key, _bytes, { sync }, _timeoutMs, done) =>
    repairs.push(() => done({ kind: 'merged', changed: true, synced: sync }));
  let responded = false;
  const read = cluster.read('quorum').finally(() => {
    responded = true;
  });
  for (let turn = 0; turn < 100; turn++) await Promise.resolve();
  expect([repairs.length, responded]).toEqual([1, false]);
  for (const store of repairs) store();
  expect(await cluster.end(read)).toMatchObject({ record: recordOf(5), report: { answered: 2 } });
});

test('a quorum read does not return a write that a replica knows is superseded', async () => {
  const cluster = new CoordinatedCluster('abc');
  const [a, b] = [cluster.of('a'), cluster.of('b')];
  a.record = recordOf(1);
  b.record = recordOf(2);
  const merged = recordOf(1, 2);
  const cleaned = { clock: merged.clock, versions: merged.versions.slice(1) };
  const merge = b.merge.bind(b);
  b.merge = (key, bytes, options, timeout, done) =>
    merge(key, bytes, options, timeout, () => {
      b.record = cleaned;
      const withoutReplaced = encodeRecord(cleaned, crc32);
      done({ kind: 'merged', changed: true, synced: true, withoutReplaced });
    });
  expect(await cluster.end(cluster.read('quorum'))).toMatchObject({ record: cleaned });
  expect(a.record).toEqual(cleaned);
});

test('a repair that was not fsynced does not count', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('a').record = recordOf(5);
  cluster.of('b').merge = (_key, _bytes, _options, _timeoutMs, done) =>
    done({ kind: 'merged', changed: true, synced: false });
  const result = await cluster.end(cluster.read('quorum'));
  expect(result).toMatchObject({ record: recordOf(5) });
  expect(cluster.of('c').record).toEqual(recordOf(5));
});

test('reserves time for a fallback level to fetch and repair', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('a').record = recordOf(5);
  cluster.of('b').record = recordOf(6);
  cluster.of('c').reading = 'silent';
  const result = await cluster.end(cluster.read('all', { fallback: ['quorum'] }));
  expect(result).toMatchObject({
    record: recordOf(5, 6),
    report: { achieved: { kind: 'level', level: 'quorum' }, answered: 2 },
  });
  expect(cluster.env.clock.monotonicMs()).toBeLessThan(timeoutMs);
});

test('a failed read reports the required and received responses', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('b').reading = 'silent';
  cluster.of('c').reading = 'storage-failed';
  expect(await cluster.end(cluster.read('all'))).toMatchObject({
    kind: 'replica-failure',
    outcome: 'not-a-write',
    required: 3,
  });
  expect(await cluster.end(cluster.read('quorum'))).toMatchObject({
    kind: 'quorum-timeout',
    required: 2,
    answered: 1,
  });
  const minContext = contextOf(recordOf(7));
  expect(await cluster.end(cluster.read('one', { minContext }))).toMatchObject({
    kind: 'context-not-reached',
  });
  expect(await cluster.end(cluster.read('one', { minContext: emptyContext }))).toMatchObject({
    record: undefined,
  });
  cluster.env.advance(5_000);
  expect(cluster.env.timersPending).toBe(0);
});

test('hedges a slow read to one more replica', async () => {
  const cluster = new CoordinatedCluster('abc', { hedgeFactor: 3 });
  cluster.usualMs = 10;
  cluster.of('b').reading = 'silent';
  expect(await cluster.end(cluster.read('quorum'))).toMatchObject({ report: { asked: 3, answered: 2 } });
  expect([cluster.hedges, cluster.env.clock.monotonicMs()]).toEqual([1, 30]);
  cluster.of('b').reading = 'answer';
  await cluster.end(cluster.read('quorum'));
  cluster.env.advance(5_000);
  expect([cluster.hedges, cluster.env.timersPending]).toEqual([1, 0]);
});

test('a read at ONE uses only the local replica unless that is unreadable or behind min_context', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('a').record = recordOf(7);
  cluster.of('b').record = recordOf(5, 7);
  const own = {
    achieved: { kind: 'level', level: 'one' },
    asked: 1,
    answered: 1,
    agreed: 1,
    coordinator: 'a',
  };
  expect(await cluster.end(cluster.read('one'))).toEqual({
    record: recordOf(7),
    report: { ...own, repairStarted: false, mapVersion: 4 },
  });
  expect(cluster.replicas.map(({ calls }) => calls)).toEqual([['read'], [], []]);

  const minContext = contextOf(recordOf(5, 7));
  expect(await cluster.end(cluster.read('one', { minContext }))).toMatchObject({ record: recordOf(5, 7) });

  cluster.of('a').reading = 'record-corrupt';
  expect(await cluster.end(cluster.read('one'))).toMatchObject({
    record: recordOf(5, 7),
    report: { asked: 2, answered: 1 },
  });
});

test('below QUORUM, repair runs after the response', async () => {
  const cluster = new CoordinatedCluster('abc', { repairChance: 1 });
  cluster.of('b').record = recordOf(5);
  expect(await cluster.end(cluster.read('one'))).toMatchObject({ record: undefined });
  expect(cluster.replicas.map(({ record }) => record)).toEqual([recordOf(5), recordOf(5), recordOf(5)]);
  expect(cluster.coordinator.repairsPending).toBe(0);
});

test('finding a write takes one replica, but reporting it as not seen must meet the level', async () => {
  const cluster = new CoordinatedCluster('abc');
  const id = new Uint8Array(16);
  const operation: ReadOperation = {
    bucket,
    recordKey,
    strength: { kind: 'level', level: 'quorum' },
    fallback: [],
    minContext: undefined,
    deadlineMs: timeoutMs,
  };
  const find = () => cluster.end(cluster.coordinator.findWrite(operation, id));
  expect(await find()).toEqual({ kind: 'not-seen' });

  const dot = { replica: replicaId(5), epoch: 1, counter: 1 };
  cluster.of('b').finding = 'silent';
  cluster.of('c').finding = { kind: 'found', dot };
  expect(await find()).toMatchObject({ kind: 'applied', dot });
  expect(cluster.env.clock.monotonicMs()).toBe(0);

  cluster.of('c').finding = { kind: 'failed', reason: 'record-corrupt' };
  expect(await find()).toMatchObject({ kind: 'quorum-timeout', outcome: 'not-a-write', answered: 1 });
});

for (const [path, calls] of [
  ['read-no-digests', [['read'], ['read'], []]],
  ['read-digest-differs', [['read'], ['digest', 'read'], []]],
  ['read-farthest-first', [[], ['digest'], ['read']]],
  ['hedge-at-once', [['read'], ['digest'], ['read']]],
  ['repair-needlessly', [['read', 'read'], ['digest', 'digest'], ['digest']]],
] as const) {
  test(`a read returns the same result with fault injection point ${path}`, async () => {
    const cluster = new CoordinatedCluster('abc', { hedgeFactor: 1 });
    for (const replica of cluster.replicas) replica.record = recordOf(1);
    cluster.env.rarePaths.add(path);
    // Slow enough to trigger the hedge.
    if (path === 'hedge-at-once') cluster.of('b').reading = 'silent';
    const result = await cluster.end(cluster.read('quorum'));
    expect(result).toMatchObject({ record: recordOf(1), report: { answered: 2, repairStarted: false } });
    cluster.env.rarePaths.clear();
    expect(cluster.replicas.map((replica) => replica.calls)).toEqual(calls);
    expect(cluster.replicas.every(({ record }) => record?.versions.length === 1)).toBe(true);
  });
}

test('the next read detects a repair that fault injection dropped', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('a').record = recordOf(1);
  cluster.of('b').record = recordOf(1, 2);
  cluster.env.rarePaths.add('repair-backlog-full').add('read-farthest-first');
  cluster.down.add(nodeId('c'));
  await cluster.end(cluster.read('two'));
  cluster.env.rarePaths.clear();
  await cluster.end(cluster.read('two'));
  expect(cluster.of('a').record).toEqual(recordOf(1, 2));
});
