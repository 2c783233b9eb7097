import { expect, test } from 'vitest';
import { type NodeId, nodeId } from '../identity.ts';
import type { Bucket } from '../layout/bucket.ts';
import { addBucket, changeBucket } from './change-bucket.ts';
import { abortChange, beginChange, type MemberReport, nextStepOf } from './change-steps.ts';
import type { Arrangement, ClusterMap, MapMember } from './cluster-map.ts';

const member = (id: string): MapMember => ({
  id: nodeId(id),
  host: '127.0.0.1',
  clientPort: 1,
  peerPort: 2,
  httpPort: 3,
  zone: id,
  weight: 1,
});
const bucket = { name: 'default', replication: 2, conflictPolicy: 'siblings', ttlMs: undefined } as Bucket;
const arrangement = (ids: string): Arrangement => ({
  members: ids.split(' ').map(member),
  buckets: [bucket],
});
const settled: ClusterMap = {
  number: 1,
  clusterId: 'blue',
  partitions: 8,
  replication: 2,
  origin: '',
  present: arrangement('n1 n2'),
  change: undefined,
  deciders: [],
  lost: [],
};
const none = { nodes: [], stores: [] };
const decided = (map: Omit<ClusterMap, 'deciders'>): ClusterMap => ({ ...map, deciders: [] });
/** n1 leaves, and n3 comes. */
const copy = decided(beginChange(settled, arrangement('n2 n3'), none));

function reportsOf(map: ClusterMap, changes: Record<string, Partial<MemberReport> | undefined> = {}) {
  const reports = new Map<NodeId, MemberReport>();
  for (const [at, id] of ['n1', 'n2', 'n3'].entries()) {
    if (id in changes && changes[id] === undefined) continue;
    reports.set(nodeId(id), {
      number: map.number,
      store: at + 1,
      done: true,
      waitsFor: '',
      settledEpoch: 0,
      droppedUpTo: 0,
      ...changes[id],
    });
  }
  return reports;
}

function after(map: ClusterMap, changes = {}, awayMs = 0): ClusterMap | readonly string[] {
  const step = nextStepOf(map, { reports: reportsOf(map, changes), awayMs: () => awayMs });
  return step.kind === 'due' ? decided(step.map) : step.for;
}

const both = after(copy) as ClusterMap;
const cleanUp = after(both) as ClusterMap;

test('a change goes through copy, both and tidy, and the store of a node that left may not come back', () => {
  expect([copy, both, cleanUp].map(({ number, change }) => [number, change?.step])).toEqual([
    [2, 'copy'],
    [3, 'both'],
    [4, 'tidy'],
  ]);
  expect(both.present).toEqual(settled.present);
  expect([cleanUp.present, cleanUp.change?.other]).toEqual([arrangement('n2 n3'), settled.present]);
  expect(after(cleanUp)).toMatchObject({ number: 5, present: cleanUp.present, change: undefined, lost: [1] });
});

test('the map after a change notes how far the stores of those that stay have settled, and keeps what was noted before', () => {
  const said = { n1: { settledEpoch: 4 }, n2: { settledEpoch: 5 }, n3: { settledEpoch: 6 } };
  const noted = [
    { store: 2, newest: 5 },
    { store: 3, newest: 6 },
  ];
  const done = after(cleanUp, said) as ClusterMap;
  expect(done.settled).toEqual(noted);
  const again = decided(beginChange(done, arrangement('n2 n3 n4'), none));
  expect(again.settled).toEqual(noted);
  expect([after(copy, said), after(both, said)]).toMatchObject([{ number: 3 }, { number: 4 }]);
  expect((after(both, said) as ClusterMap).settled).toBeUndefined();
});

test('each step waits for all who have a part in it', () => {
  const busy = { done: false, waitsFor: 'copies partition 7' };
  expect(after(copy, { n3: busy })).toEqual(['n3: copies partition 7']);
  // An owner that leaves has nothing to do yet.
  expect(after(copy, { n1: busy })).toEqual(both);
  expect(after(copy, { n1: undefined, n2: { number: 1 } })).toEqual([
    'n1 cannot be reached',
    'n2 is yet to take map 2',
  ]);
  expect(after(both, { n1: busy })).toEqual(['n1: copies partition 7']);
  expect(after(cleanUp, { n1: busy })).toEqual(['n1: copies partition 7']);
});

test('a member that is away for ten seconds takes the change back to copy', () => {
  expect(after(both, { n1: undefined }, 9_999)).toEqual(['n1 cannot be reached']);
  expect(after(both, { n1: undefined }, 10_000)).toMatchObject({ number: 4, change: { step: 'copy' } });
  expect(after(cleanUp, { n1: undefined }, 99_999)).toEqual(['n1 cannot be reached']);
});

test('nobody waits for a lost member', () => {
  const lost = decided(beginChange(settled, arrangement('n2 n3'), { nodes: [nodeId('n1')], stores: [1] }));
  let map: ClusterMap | readonly string[] = lost;
  for (let step = 0; step < 3; step++) map = after(map as ClusterMap, { n1: undefined });
  expect(map).toMatchObject({ number: 5, change: undefined, lost: [1] });
});

test('an abort leads back to the present owners, and the others drop what they have copied', () => {
  for (const map of [copy, both]) {
    const back = decided(abortChange(map, none));
    expect(back).toMatchObject({
      present: settled.present,
      change: { step: 'tidy', other: arrangement('n2 n3') },
    });
    expect(after(back)).toMatchObject({ present: settled.present, change: undefined, lost: [3] });
  }
});

test('buckets are added to both arrangements, but not while both decide', () => {
  const sessions = { ...bucket, name: 'sessions' };
  expect(addBucket(copy, sessions)).toMatchObject({
    kind: 'changed',
    map: {
      number: 3,
      present: { buckets: [bucket, sessions] },
      change: { other: { buckets: [bucket, sessions] } },
    },
  });
  expect(addBucket(both, sessions)).toMatchObject({ cause: 'state' });
  expect(addBucket(settled, bucket)).toMatchObject({ reason: 'there is a bucket default already' });
  expect(addBucket(settled, { ...sessions, replication: 3 })).toMatchObject({
    reason: 'a bucket with 3 copies needs as many members, and the cluster has 2: add members first',
  });
});

test('settings of a bucket hold at once, and another number of copies goes through the steps of a change', () => {
  const changed = changeBucket(settled, 'default', { ttlMs: 5 });
  expect(changed).toMatchObject({ map: { present: { buckets: [{ ttlMs: 5 }] }, change: undefined } });
  expect(changeBucket(settled, 'carts', {})).toMatchObject({ reason: 'there is no bucket carts' });
  expect(changeBucket(settled, 'default', { replication: 3 })).toMatchObject({
    cause: 'state',
    reason: 'a bucket with 3 copies needs as many members, and the cluster has 2: add members first',
  });

  const begun = mapOf(changeBucket(settled, 'default', { ttlMs: 5, replication: 1 }));
  expect([begun.present.buckets, begun.change?.step, begun.change?.other.buckets]).toEqual([
    [{ ...bucket, ttlMs: 5 }],
    'copy',
    [{ ...bucket, ttlMs: 5, replication: 1 }],
  ]);
  expect(changeBucket(begun, 'default', { ttlMs: 5, replication: 1 })).toEqual({ kind: 'unchanged' });
  // Other settings leave the change as it is.
  const later = mapOf(changeBucket(begun, 'default', { ttlMs: 6 }));
  expect([later.present, later.change?.other].map((each) => each?.buckets[0]?.replication)).toEqual([2, 1]);
  expect(changeBucket(begun, 'default', { replication: 2 })).toMatchObject({
    reason: expect.stringContaining('abort that'),
  });
  const switched = after(begun) as ClusterMap;
  expect(changeBucket(switched, 'default', { replication: 2 })).toMatchObject({ cause: 'state' });
  const done = after(after(switched) as ClusterMap) as ClusterMap;
  // The usual number of copies is that of the bucket "default".
  expect([done.present.buckets[0]?.replication, done.replication, done.change]).toEqual([1, 1, undefined]);
  expect(after(decided(abortChange(switched, none)))).toMatchObject({
    replication: 2,
    present: begun.present,
  });
});

function mapOf(change: ReturnType<typeof changeBucket>): ClusterMap {
  if (change.kind !== 'changed') throw new Error(JSON.stringify(change));
  return decided(change.map);
}
