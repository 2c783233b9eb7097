import { describe, expect, test } from 'vitest';
import { parseConfig } from '../../config/parse-config.ts';
import { loadHash64 } from '../../env/xxhash.ts';
import { nodeId, partitionId } from '../identity.ts';
import type { Bucket } from './bucket.ts';
import { Placement } from './placement.ts';
import { classForNewBucket, splitClasses, withFirstClasses } from './region-classes.ts';
import { leaderRegionOf, type RegionCopies, replicationOf } from './regions.ts';

const hash = await loadHash64();
const partitions = 64;

function membersIn(region: string, count: number) {
  return Array.from({ length: count }, (_, index) => {
    const id = nodeId(`${region}${index + 1}`);
    return { id, region, zone: id, weight: 1 };
  });
}

function table(members: ReturnType<typeof membersIn>, wanted: ConstructorParameters<typeof Placement>[1]) {
  const placement = new Placement({ version: 1, members, replication: 3, partitions }, wanted, hash);
  return Array.from({ length: partitions }, (_, partition) => placement.replicas(partitionId(partition)));
}

describe('placement', () => {
  const [eu, us] = [membersIn('eu', 5), membersIn('us', 4)];

  test('a region has the same replicas as a cluster of its members, whatever the other regions are', () => {
    const [inEu, inUs] = [table(eu, 3), table(us, 2)];
    expect(table([...us, ...eu], replicationOf({ eu: 3 }))).toEqual(inEu);
    expect(table([...us, ...eu], replicationOf({ us: 2, eu: 3 }))).toEqual(
      inEu.map((replicas, partition) => [...replicas, ...inUs[partition]!]),
    );
  });

  test('the leader region comes first', () => {
    const replicas = table([...eu, ...us], { ...replicationOf({ eu: 2, us: 1 }), leaderRegion: 'us' });
    expect(replicas.map(([first]) => first)).toEqual(table(us, 1).flat());
  });

  test('by default, the region with the most copies leads, not a tiebreaker', () => {
    const replication = replicationOf({ ap: 1, eu: 2, us: 2 });
    const replicas = table([...membersIn('ap', 1), ...eu, ...us], replication);
    expect(replicas.map((nodes) => nodes.slice(0, 2))).toEqual(table(eu, 2));
    expect(leaderRegionOf(replication)).toBe('eu');
  });
});

describe('owner classes', () => {
  const defaults = parseConfig({}).config.buckets[0]!;
  const bucket = (name: string, copies: RegionCopies, more: Partial<Bucket> = {}): Bucket => ({
    ...defaults,
    name,
    ...replicationOf(copies),
    ...more,
  });
  const linearizable = { conflictPolicy: 'linearizable' } as const;
  const classesOf = (buckets: readonly Bucket[]) => buckets.map(({ ownerClass }) => ownerClass);
  const inBoth = { eu: 3, us: 3 };

  test('ordinary buckets with equal copies share a class, but not with linearizable buckets', () => {
    const buckets = [
      bucket('a', inBoth),
      bucket('b', { eu: 3 }),
      bucket('c', inBoth),
      bucket('d', inBoth, linearizable),
    ];
    expect(classesOf(withFirstClasses(buckets))).toEqual([256, 257, 256, 258]);
  });

  test('a new bucket does not join a class whose copies are changing', () => {
    const [present, next] = [{ eu: 3 }, inBoth].map((copies) => [bucket('a', copies, { ownerClass: 3 })]);
    expect(classForNewBucket(bucket('b', { eu: 3 }), [present!], 255)).toBe(3);
    expect(classForNewBucket(bucket('b', { eu: 3 }), [present!, next!], 300)).toBe(301);
  });

  test.each<[string, readonly string[], readonly number[]]>([
    ['all buckets', ['a', 'b', 'locks'], [3, 3, 3]],
    ['an ordinary bucket', ['b'], [3, 301, 3]],
    ['the linearizable bucket', ['locks'], [301, 301, 3]],
  ])('changing the copies of %s', (_, changed, classes) => {
    const present = ['a', 'b', 'locks'].map((name) =>
      bucket(name, { eu: 3 }, { ownerClass: 3, ...(name === 'locks' && linearizable) }),
    );
    const next = present.map((each) =>
      changed.includes(each.name) ? { ...each, ...replicationOf(inBoth) } : each,
    );
    const split = splitClasses(present, next, 300);
    expect(split.kind === 'split' && [classesOf(split.present), classesOf(split.next)]).toEqual([
      classes,
      classes,
    ]);
  });

  test('linearizable buckets of one class cannot be separated', () => {
    const present = ['a', 'b'].map((name) => bucket(name, { eu: 3 }, { ownerClass: 3, ...linearizable }));
    const next = [present[0]!, { ...present[1]!, ...replicationOf(inBoth) }];
    expect(splitClasses(present, next, 300)).toEqual({ kind: 'inseparable', buckets: ['a', 'b'] });
  });
});
