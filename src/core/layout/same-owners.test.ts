import { expect, test } from 'vitest';
import { memberOf } from '../../../test/support/cluster-maps.ts';
import type { ClusterMap, MapMember } from '../cluster-map/cluster-map.ts';
import type { Bucket } from './bucket.ts';
import { hasSameOwners } from './same-owners.ts';

type Map = Pick<ClusterMap, 'present' | 'change'>;

const bucketOf = (name: string, replication: number): Bucket => ({ name, replication }) as Bucket;
const members = ['a', 'b'].map((id) => memberOf(id));
const buckets = [bucketOf('x', 2), bucketOf('y', 1)];
const map: Map = { present: { members, buckets }, change: undefined };
const withMembers = (...others: readonly MapMember[]): Map => ({
  ...map,
  present: { members: others, buckets },
});
const withBuckets = (...others: readonly Bucket[]): Map => ({
  ...map,
  present: { members, buckets: others },
});

test('replicas stay the same if members only move, or buckets are added or removed', () => {
  const others = [
    withMembers(memberOf('b', { host: '127.0.0.2' }), memberOf('a')),
    withBuckets(...buckets, bucketOf('z', 3)),
    withBuckets(bucketOf('x', 2)),
  ];
  for (const other of others)
    expect([hasSameOwners(map, other), hasSameOwners(other, map)]).toEqual([true, true]);
});

test('replicas differ if members, weights, zones or N differ, or during a change', () => {
  const others = [
    withMembers(...members, memberOf('c')),
    withMembers(memberOf('a'), memberOf('b', { weight: 2 })),
    withMembers(memberOf('a'), memberOf('b', { zone: 'a' })),
    withBuckets(bucketOf('x', 3), bucketOf('y', 1)),
    { ...map, change: { step: 'cleanup', other: map.present } } as const,
  ];
  for (const other of others) {
    expect([hasSameOwners(map, other), hasSameOwners(other, map)]).toEqual([false, false]);
  }
});
