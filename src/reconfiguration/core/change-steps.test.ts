import { expect, test } from 'vitest';
import { memberOf, settledMap } from '../../../test/support/cluster-maps.ts';
import type { Arrangement, ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import { type NodeId, nodeId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { addBucket, changeBucket } from './change-bucket.ts';
import { abortChange, beginChange, type MemberReport, nextStepOf } from './change-steps.ts';

const bucket = { name: 'default', replication: 2, conflictPolicy: 'siblings', ttlMs: undefined } as Bucket;
const arrangement = (ids: string): Arrangement => ({
  members: ids.split(' ').map((id) => memberOf(id)),
  buckets: [bucket],
});
const settled = settledMap(arrangement('n1 n2'), { replication: 2 });
const none = { nodes: [], stores: [] };
const decided = (map: Omit<ClusterMap, 'deciders'>): ClusterMap => ({ ...map, deciders: [] });
/** n1 leaves and n3 joins. */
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

const joint = after(copy) as ClusterMap;
const cleanUp = after(joint) as ClusterMap;

test('a change goes through the copy, joint and cleanup phases, and bans the store of a departed node', () => {
  expect([copy, joint, cleanUp].map(({ number, change }) => [number, change?.step])).toEqual([
    [2, 'copy'],
    [3, 'joint'],
    [4, 'cleanup'],
  ]);
  expect(joint.present).toEqual(settled.present);
  expect([cleanUp.present, cleanUp.change?.other]).toEqual([arrangement('n2 n3'), settled.present]);
  expect(after(cleanUp)).toMatchObject({ number: 5, present: cleanUp.present, change: undefined, lost: [1] });
});

test('the final map records the settled epochs of the remaining stores and keeps earlier entries', () => {
  const said = { n1: { settledEpoch: 4 }, n2: { settledEpoch: 5 }, n3: { settledEpoch: 6 } };
  const noted = [
    { store: 2, newest: 5 },
    { store: 3, newest: 6 },
  ];
  const done = after(cleanUp, said) as ClusterMap;
  expect(done.settled).toEqual(noted);
  const again = decided(beginChange(done, arrangement('n2 n3 n4'), none));
  expect(again.settled).toEqual(noted);
  expect([after(copy, said), after(joint, said)]).toMatchObject([{ number: 3 }, { number: 4 }]);
  expect((after(joint, said) as ClusterMap).settled).toBeUndefined();
});

test('each phase waits for every member that has work in it', () => {
  const busy = { done: false, waitsFor: 'copies partition 7' };
  expect(after(copy, { n3: busy })).toEqual(['n3: copies partition 7']);
  // A departing replica has no work in the copy phase.
  expect(after(copy, { n1: busy })).toEqual(joint);
  expect(after(copy, { n1: undefined, n2: { number: 1 } })).toEqual([
    'n1 cannot be reached',
    'n2 has not adopted map 2 yet',
  ]);
  expect(after(joint, { n1: busy })).toEqual(['n1: copies partition 7']);
  expect(after(cleanUp, { n1: busy })).toEqual(['n1: copies partition 7']);
});

test('the joint phase falls back to the copy phase if a member cannot be reached for ten seconds', () => {
  expect(after(joint, { n1: undefined }, 9_999)).toEqual(['n1 cannot be reached']);
  expect(after(joint, { n1: undefined }, 10_000)).toMatchObject({ number: 4, change: { step: 'copy' } });
  expect(after(cleanUp, { n1: undefined }, 99_999)).toEqual(['n1 cannot be reached']);
});

test('no phase waits for a lost member', () => {
  const lost = decided(beginChange(settled, arrangement('n2 n3'), { nodes: [nodeId('n1')], stores: [1] }));
  let map: ClusterMap | readonly string[] = lost;
  for (let step = 0; step < 3; step++) map = after(map as ClusterMap, { n1: undefined });
  expect(map).toMatchObject({ number: 5, change: undefined, lost: [1] });
});

test('an abort keeps the current replicas and makes the new ones drop their copies', () => {
  for (const map of [copy, joint]) {
    const back = decided(abortChange(map, none));
    expect(back).toMatchObject({
      present: settled.present,
      change: { step: 'cleanup', other: arrangement('n2 n3') },
    });
    expect(after(back)).toMatchObject({ present: settled.present, change: undefined, lost: [3] });
  }
});

test('adds a bucket to both arrangements, except in the joint phase', () => {
  const sessions = { ...bucket, name: 'sessions' };
  expect(addBucket(copy, sessions)).toMatchObject({
    kind: 'changed',
    map: {
      number: 3,
      present: { buckets: [bucket, sessions] },
      change: { other: { buckets: [bucket, sessions] } },
    },
  });
  expect(addBucket(joint, sessions)).toMatchObject({ cause: 'state' });
  expect(addBucket(settled, bucket)).toMatchObject({ reason: 'bucket default already exists' });
  expect(addBucket(settled, { ...sessions, replication: 3 })).toMatchObject({
    reason: 'a replication factor of 3 requires at least 3 members, but the cluster has 2; add members first',
  });
});

test('bucket settings apply immediately, but a new replication factor goes through all phases', () => {
  const changed = changeBucket(settled, 'default', { ttlMs: 5 }, 0);
  expect(changed).toMatchObject({ map: { present: { buckets: [{ ttlMs: 5 }] }, change: undefined } });
  expect(changeBucket(settled, 'carts', {}, 0)).toMatchObject({ reason: 'bucket carts does not exist' });
  expect(changeBucket(settled, 'default', { replication: 3 }, 0)).toMatchObject({
    cause: 'state',
    reason: 'a replication factor of 3 requires at least 3 members, but the cluster has 2; add members first',
  });

  const begun = mapOf(changeBucket(settled, 'default', { ttlMs: 5, replication: 1 }, 0));
  expect([begun.present.buckets, begun.change?.step, begun.change?.other.buckets]).toEqual([
    [{ ...bucket, ttlMs: 5 }],
    'copy',
    [{ ...bucket, ttlMs: 5, replication: 1 }],
  ]);
  expect(changeBucket(begun, 'default', { ttlMs: 5, replication: 1 }, 0)).toEqual({ kind: 'unchanged' });
  // Other settings don't affect the change in progress.
  const later = mapOf(changeBucket(begun, 'default', { ttlMs: 6 }, 0));
  expect([later.present, later.change?.other].map((each) => each?.buckets[0]?.replication)).toEqual([2, 1]);
  expect(changeBucket(begun, 'default', { replication: 2 }, 0)).toMatchObject({
    reason: expect.stringContaining('abort that'),
  });
  const switched = after(begun) as ClusterMap;
  expect(changeBucket(switched, 'default', { replication: 2 }, 0)).toMatchObject({ cause: 'state' });
  const done = after(after(switched) as ClusterMap) as ClusterMap;
  // The default replication factor follows the "default" bucket.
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
