import { expect, test } from 'vitest';
import {
  bucket,
  type Coordinate,
  CoordinatedCluster,
  madeOf,
  queued,
  recordKey,
  recordOf,
} from '../../test/support/clusters/coordinated-cluster.ts';
import type { FakeReplica } from '../../test/support/fakes/fake-replica.ts';
import { nodeId } from '../core/identity.ts';
import type { MergeOptions } from './replica-client.ts';

for (const [how, down, known] of [
  ['is restored first', '', true],
  ['is discarded if no other replica has it', '', false],
  ['is kept if another replica is down', 'c', true],
] as const) {
  test(`a corrupt local record ${how}`, async () => {
    const cluster = new CoordinatedCluster('abc');
    for (const node of down) cluster.down.add(nodeId(node));
    const own = cluster.of('a');
    own.reading = 'record-corrupt';
    if (known) cluster.of('b').record = recordOf(5);
    const forgot: boolean[] = [];
    cluster.coordinate = (_key, _intent, { forgetCorrupt }) => {
      forgot.push(forgetCorrupt);
      const isCorrupt = own.record === undefined && !forgetCorrupt;
      return queued(isCorrupt ? { kind: 'corrupt' } : madeOf(recordOf(9)));
    };
    const result = await cluster.end(cluster.write('quorum'));
    expect(forgot).toEqual([false, !known]);
    expect(result).toMatchObject(
      down === '' ? { kind: 'written' } : { kind: 'storage-failed', outcome: 'not-applied' },
    );
    expect(own.record).toEqual(known && down === '' ? recordOf(5) : undefined);
  });
}

test('a write does not start from an empty record if the corrupt record was not restored in time', async () => {
  const cluster = new CoordinatedCluster('abcde');
  for (const node of 'bcd') cluster.of(node).record = recordOf(5);
  const own = cluster.of('a');
  own.reading = 'record-corrupt';
  const last = cluster.of('e');
  last.reading = 'timed-out';
  const read = last.read.bind(last);
  last.read = (...call) => {
    // After the corruption is detected, the process pauses for longer than the repair timeout.
    if (last.calls.length > 0) cluster.env.advance(6_000);
    read(...call);
  };
  const forgot: boolean[] = [];
  cluster.coordinate = (_key, _intent, { forgetCorrupt }) => {
    forgot.push(forgetCorrupt);
    const isCorrupt = own.record === undefined && !forgetCorrupt;
    return queued(isCorrupt ? { kind: 'corrupt' } : madeOf(recordOf(9)));
  };
  const deadlineMs = cluster.env.clock.monotonicMs() + 30_000;
  expect(await cluster.end(cluster.write('quorum', { deadlineMs }))).toMatchObject({
    kind: 'storage-failed',
    outcome: 'not-applied',
  });
  expect(forgot).toEqual([false, false]);
});

test('a replica with a corrupt record rejects the write and is repaired', async () => {
  const cluster = new CoordinatedCluster('abc');
  for (const node of ['a', 'b']) cluster.of(node).record = recordOf(9);
  cluster.of('c').merging = 'record-corrupt';
  cluster.of('c').reading = 'record-corrupt';
  expect(await cluster.end(cluster.write('quorum'))).toMatchObject({ report: { acked: 2 } });
  expect(cluster.of('c').calls).toEqual(['merge', 'digest', 'digest', 'merge']);
});

/** A replayed version, which is sent to the other replicas only after this node has stored it. */
const madeBefore: Coordinate = () => queued({ ...madeOf(recordOf(9)), replayed: true });

for (const isRestored of [true, false]) {
  test(`a write whose local record becomes corrupt ${isRestored ? 'is stored again before the response' : 'has an unknown outcome'}`, async () => {
    const cluster = new CoordinatedCluster('abc');
    const [own, other] = [cluster.of('a'), cluster.of('b')];
    if (!isRestored) own.merging = 'record-corrupt';
    cluster.coordinate = madeBefore;
    const merge = other.merge.bind(other);
    other.merge = (...call) => {
      // The stored record is found corrupt before another replica has the write, so the restored record lacks it.
      cluster.corruptionId++;
      merge(...call);
    };
    expect(await cluster.end(cluster.write('quorum'))).toMatchObject(
      isRestored ? { kind: 'written', report: { acked: 3 } } : { kind: 'storage-failed', outcome: 'unknown' },
    );
    expect(own.calls).toContain('merge');
    expect(own.record).toEqual(isRestored ? recordOf(9) : undefined);
  });
}

test('a write with a corrupt local record fails immediately if too few replicas can restore it', async () => {
  const cluster = new CoordinatedCluster('abc');
  const [own, other] = [cluster.of('a'), cluster.of('b')];
  own.merging = 'record-corrupt';
  own.reading = 'record-corrupt';
  cluster.of('c').reading = 'record-corrupt';
  cluster.coordinate = madeBefore;
  const merge = other.merge.bind(other);
  other.merge = (...call) => {
    cluster.corruptionId++;
    merge(...call);
  };
  expect(await cluster.end(cluster.write('quorum'))).toMatchObject({
    kind: 'storage-failed',
    outcome: 'unknown',
  });
  expect(own.calls.filter((call) => call === 'merge')).toHaveLength(1);
});

test('restores a corrupt record from reads made after the corruption was detected', async () => {
  const cluster = new CoordinatedCluster('abc');
  const [other, corrupt] = [cluster.of('b'), cluster.of('c')];
  for (const node of ['a', 'b']) cluster.of(node).record = recordOf(5);
  corrupt.reading = 'record-corrupt';
  const read = corrupt.read.bind(corrupt);
  corrupt.read = (...call) => {
    // This replica and the corrupt one acknowledge a write between the first read and the detection of the corruption.
    other.record = recordOf(5, 6);
    read(...call);
  };
  const origins = new Map(['a', 'c'].map((name) => [name, new Set<string>()]));
  for (const [name, seen] of origins) {
    const replica = cluster.of(name);
    const merge = replica.merge.bind(replica);
    replica.merge = (key, bytes, options, ...rest) => {
      seen.add((options as MergeOptions).origin);
      merge(key, bytes, options, ...rest);
    };
  }
  cluster.coordinator.repairLater(bucket, recordKey);
  while (cluster.coordinator.repairsPending > 0) await Promise.resolve();
  expect(corrupt.record).toEqual(recordOf(5, 6));
  // A stale replica may have become corrupt since it was read, so this repair must not count as a restore.
  expect([...origins].map(([name, seen]) => [name, ...seen])).toEqual([
    ['a', 'read-repair'],
    ['c', 'restore'],
  ]);
});

test('a read at ALL fails on a corrupt record and triggers its repair', async () => {
  const cluster = new CoordinatedCluster('abc');
  for (const node of ['a', 'b']) cluster.of(node).record = recordOf(9);
  cluster.of('c').reading = 'record-corrupt';
  expect(await cluster.end(cluster.read('all'))).toMatchObject({ kind: 'replica-failure', answered: 2 });
  expect(cluster.of('c').calls).toContain('merge');
});

test('discards a corrupt record only after all other replicas report that they have no record', async () => {
  const cluster = new CoordinatedCluster('abc');
  const [a, b, c] = ['a', 'b', 'c'].map((name) => cluster.of(name)) as [
    FakeReplica,
    FakeReplica,
    FakeReplica,
  ];
  const repaired = async (): Promise<number> => {
    cluster.givenUp = 0;
    cluster.coordinator.repairLater(bucket, recordKey);
    while (cluster.coordinator.repairsPending > 0) {
      cluster.env.advance(1_000);
      await Promise.resolve();
    }
    return cluster.givenUp;
  };
  expect(await repaired()).toBe(0);
  a.reading = 'record-corrupt';
  expect(await repaired()).toBe(1);
  // In each of these cases, a replica might have the record.
  b.record = recordOf(5);
  expect(await repaired()).toBe(0);
  b.record = undefined;
  c.reading = 'silent';
  expect(await repaired()).toBe(0);
  c.reading = 'answer';
  cluster.down.add(c.node);
  expect(await repaired()).toBe(0);
  cluster.down.clear();
  // This node must not discard another node's corrupt record.
  a.reading = 'answer';
  b.reading = 'record-corrupt';
  expect(await repaired()).toBe(0);
});

test.each([true, false])(
  'discards an unrecoverable corrupt record only if its bucket still exists: %s',
  async (exists) => {
    const cluster = new CoordinatedCluster('abc');
    cluster.of('a').reading = 'record-corrupt';
    const last = cluster.of('c');
    const read = last.read.bind(last);
    last.read = (...call) => {
      if (!exists) cluster.layout.ownerClassOf = () => undefined;
      read(...call);
    };
    cluster.coordinator.repairLater(bucket, recordKey);
    for (let turn = 0; turn < 20; turn++) await cluster.end(Promise.resolve());
    expect(cluster.givenUp).toBe(exists ? 1 : 0);
  },
);
