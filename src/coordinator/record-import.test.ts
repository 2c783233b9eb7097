import { expect, test } from 'vitest';
import {
  bucket,
  CoordinatedCluster,
  recordKey,
  recordOf,
  timeoutMs,
} from '../../test/support/clusters/coordinated-cluster.ts';
import type { VersionedRecord } from '../core/causality/record.ts';
import type { Failure } from '../core/failure.ts';
import { nodeId } from '../core/identity.ts';
import type { ImportOperation, ImportResult } from './record-import.ts';

function importing(
  cluster: CoordinatedCluster,
  record: VersionedRecord,
  more: Partial<ImportOperation> = {},
): Promise<ImportResult | Failure> {
  const deadlineMs = cluster.env.clock.monotonicMs() + timeoutMs;
  const operation = { bucket, recordKey, record, deadlineMs, recordBytesMax: 1_000, mayGrow: true, ...more };
  return cluster.end(cluster.coordinator.import(operation));
}

test('sends the merged record to all replicas and stores a hint for one that misses it', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('b').record = recordOf(5);
  cluster.of('c').merging = 'lost';
  expect(await importing(cluster, recordOf(7))).toBe('merged');
  expect(cluster.of('a').record).toEqual(recordOf(5, 7));
  expect(cluster.of('b').record).toEqual(recordOf(5, 7));
  expect(cluster.missed.map(({ node }) => node)).toEqual(['c']);
  expect(await importing(cluster, recordOf(7))).toBe('contained');
  expect(cluster.missed).toHaveLength(1);
});

test('a failed import reports whether it may have been applied', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.down.add(nodeId('b')).add(nodeId('c'));
  expect(await importing(cluster, recordOf(7))).toEqual({
    kind: 'not-enough-replicas',
    required: 2,
    alive: 1,
  });
  expect(cluster.of('a').record).toBeUndefined();

  cluster.down.clear();
  for (const name of 'bc') cluster.of(name).merging = 'timed-out';
  expect(await importing(cluster, recordOf(7))).toMatchObject({
    kind: 'quorum-timeout',
    outcome: 'unknown',
    answered: 1,
  });
  for (const name of 'bc') cluster.of(name).merging = 'answer';
  const strict = { ...bucket, writeLevel: 'all' } as const;
  cluster.down.add(nodeId('c'));
  expect(await importing(cluster, recordOf(8), { bucket: strict })).toMatchObject({ required: 3, alive: 2 });
});

test('resends the record to replicas that have a newer map', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('b').merging = 'wrong-layout';
  const result = importing(cluster, recordOf(7));
  await new Promise((resolve) => setImmediate(resolve));
  cluster.of('b').merging = 'answer';
  cluster.adopt('abc');
  expect(await result).toBe('merged');
  expect(cluster.of('b').record).toEqual(recordOf(7));

  cluster.of('b').merging = 'wrong-layout';
  const doubtful = importing(cluster, recordOf(9));
  await new Promise((resolve) => setImmediate(resolve));
  cluster.down.add(nodeId('b')).add(nodeId('c'));
  cluster.adopt('abc');
  expect(await doubtful).toMatchObject({
    kind: 'replica-failure',
    outcome: 'unknown',
    required: 2,
    alive: 1,
  });
});

test('rejects an oversized record and an import into a full bucket', async () => {
  const cluster = new CoordinatedCluster('abc');
  const actors = Array.from({ length: 200 }, (_, index) => index + 2);
  expect(await importing(cluster, recordOf(...actors))).toMatchObject({
    reason: 'too-large',
    field: 'record',
  });
  expect(await importing(cluster, recordOf(7), { mayGrow: false })).toEqual({
    kind: 'bucket-full',
    bucket: 'default',
  });
  expect(cluster.of('a').record).toBeUndefined();
});

test('an import into a bucket with a local write level works while the other region is down', async () => {
  const cluster = new CoordinatedCluster('abcxyz');
  cluster.layout.region = 'eu';
  cluster.layout.regionOf = (node) => (node <= 'c' ? 'eu' : 'us');
  for (const name of 'xyz') cluster.down.add(nodeId(name));
  const local = { ...bucket, writeLevel: 'local-quorum' } as const;
  expect(await importing(cluster, recordOf(7), { bucket: local })).toBe('merged');
  expect(await importing(cluster, recordOf(8))).toMatchObject({ kind: 'not-enough-replicas', required: 4 });
});

test('accepts a vector clock that merges made too large for a write, but does not enlarge it', async () => {
  const cluster = new CoordinatedCluster('abc');
  const record = recordOf(...Array.from({ length: 500 }, (_, index) => index + 2));
  const limits = { recordBytesMax: 1_000_000 };
  expect(await importing(cluster, record, limits)).toBe('merged');
  expect(await importing(cluster, recordOf(900), limits)).toMatchObject({ field: 'clock' });
});
