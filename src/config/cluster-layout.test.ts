import { expect, test } from 'vitest';
import type { ChangeStep, ClusterMap, MapMember, PartitionOwners } from '../core/cluster-map/cluster-map.ts';
import { nodeId, type PartitionId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { type OwnerClass, stableOwnerClass } from '../core/layout/owner-class.ts';
import { recordKeyOf } from '../core/layout/record-key.ts';
import { loadHash64 } from '../env/xxhash.ts';
import { ClusterLayout } from './cluster-layout.ts';
import { parseConfig } from './parse-config.ts';

const member = (id: string, index: number) => ({ id, host: `127.0.0.${index + 1}`, zone: id });
const { config } = parseConfig({
  flags: [
    { path: 'node', value: 'n1', name: 'node' },
    { path: 'members', value: ['n1', 'n2', 'n3'].map(member), name: 'members' },
    { path: 'cluster.partitions', value: '64', name: 'partitions' },
  ],
  environment: {},
});
const hash64 = await loadHash64();
const n4 = nodeId('n4');

function withFourth(layout: ClusterLayout, step: ChangeStep | undefined): ClusterMap {
  const { present } = layout.map;
  const fourth = { ...(present.members[0] as MapMember), id: n4, zone: 'n4' };
  const joined = { ...present, members: [...present.members, fourth] };
  const isDecided = step === 'cleanup' || step === undefined;
  return {
    ...layout.map,
    number: layout.version + 1,
    present: isDecided ? joined : present,
    change: step === undefined ? undefined : { step, other: isDecided ? present : joined },
  };
}

test('a joining node owns nothing during the copy phase', () => {
  const layout = new ClusterLayout(config, hash64);
  const heard: number[][] = [];
  layout.onChange(({ number }, before) => heard.push([before.number, number]));
  layout.adopt(withFourth(layout, 'copy'));
  expect(layout.members.map(({ id }) => id)).toEqual(['n1', 'n2', 'n3', 'n4']);
  expect(layout.placementFor(stableOwnerClass(3)).ownedPartitions(n4)).toEqual([]);
  const held = layout.heldPartitions(stableOwnerClass(3), n4);
  expect(held.length).toBeGreaterThan(40);
  const partition = held[0] as PartitionId;
  expect(layout.ownersOf(stableOwnerClass(3), partition).learners).toEqual([n4]);
  expect(layout.ownersOf(stableOwnerClass(3), partition)).toBe(
    layout.ownersOf(stableOwnerClass(3), partition),
  );
  expect(heard).toEqual([[1, 2]]);
});

test('serves no calls while a newer map is being stored', async () => {
  const layout = new ClusterLayout(config, hash64);
  expect(layout.serving).toBe(1);
  layout.holdCalls(2);
  expect(layout.newest).toBe(2);
  expect(layout.serving).toBe(0);
  let reached = false;
  const waiting = layout.reached(2).then(() => {
    reached = true;
  });
  await Promise.resolve();
  expect(reached).toBe(false);
  layout.adopt(withFourth(layout, 'copy'));
  await waiting;
  expect(layout.serving).toBe(2);
});

test('keeps the same bucket table when buckets are added and removed', () => {
  const layout = new ClusterLayout(config, hash64);
  const { buckets } = layout;
  const { present } = layout.map;
  const sessions = { ...(present.buckets[0] as Bucket), name: 'sessions' };
  layout.adopt({
    ...layout.map,
    number: 2,
    present: { ...present, buckets: [...present.buckets, sessions] },
  });
  expect(buckets.get('sessions')).toEqual(sessions);
  expect(layout.buckets).toBe(buckets);
});

test('a node that replaces another takes over exactly its partitions', () => {
  const layout = new ClusterLayout(config, hash64);
  const before = layout.placementFor(stableOwnerClass(2)).ownedPartitions(nodeId('n2'));
  const { present } = layout.map;
  const members = present.members.map((each) =>
    each.id === 'n2' ? { ...each, id: nodeId('a9'), ringName: 'n2' } : each,
  );
  layout.adopt({ ...layout.map, number: 2, present: { ...present, members } });
  expect(layout.placementFor(stableOwnerClass(2)).ownedPartitions(nodeId('a9'))).toEqual(before);
  expect(layout.placementFor(stableOwnerClass(2)).memberIds).toEqual(['a9', 'n1', 'n3']);
});

test('a bucket whose replication factor is changing uses both placements, and other buckets are unaffected', () => {
  const layout = new ClusterLayout(config, hash64);
  const { present } = layout.map;
  const [bucket] = present.buckets as [Bucket];
  const withCopies = (replication: number) => ({
    ...present,
    buckets: [
      { ...bucket, replication },
      { ...bucket, name: 'other' },
    ],
  });
  const next = withCopies(1);
  layout.adopt({ ...layout.map, number: 2, present: withCopies(3), change: { step: 'joint', other: next } });
  const { groups, coordinatingReplicas } = layout.ownersOfKey(
    recordKeyOf('default', Buffer.from('k')),
  ) as PartitionOwners;
  expect([groups.map(({ length }) => length), coordinatingReplicas.length]).toEqual([[3, 1], 3]);
  expect(layout.ownersOfKey(recordKeyOf('other', Buffer.from('k')))?.groups).toHaveLength(1);
  const ownerClass = layout.ownerClassOf('default') as OwnerClass;
  expect(layout.changedPartitions(ownerClass)).toHaveLength(64);
  expect(layout.changedPartitions(stableOwnerClass(3))).toEqual([]);
  expect(layout.ownersOfKey(recordKeyOf('gone', Buffer.from('k')))).toBeUndefined();
});

test('the default replication factor may exceed the number of members before a change', () => {
  const layout = new ClusterLayout(config, hash64);
  const joined = withFourth(layout, 'cleanup');
  layout.adopt({ ...joined, replication: 4 });
  expect(layout.placementFor(stableOwnerClass(layout.replication)).ownedFraction(n4)).toBe(1);
});

test('a removed node keeps its region, so that its last requests still use the regional levels', () => {
  const layout = new ClusterLayout(config, hash64);
  const { present } = layout.map;
  const members = present.members.map((one) => ({ ...one, region: 'eu' }));
  layout.adopt({ ...layout.map, number: 2, present: { ...present, members } });
  layout.adopt({ ...layout.map, number: 3, present: { ...present, members: members.slice(1) } });
  expect([layout.isMember('n1'), layout.region, layout.regionOf('n1')]).toEqual([false, 'eu', 'eu']);
});
