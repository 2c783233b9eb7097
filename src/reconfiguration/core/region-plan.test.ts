import { describe, expect, test } from 'vitest';
import { memberOf, settledMap } from '../../../test/support/cluster-maps.ts';
import { ClusterLayout } from '../../config/cluster-layout.ts';
import {
  type Arrangement,
  type ClusterMap,
  type MapMember,
  membersOf,
} from '../../core/cluster-map/cluster-map.ts';
import { chooseVoters, isBetterSpread } from '../../core/cluster-map/voters.ts';
import { nodeId, partitionId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { replicationOf, replicationText } from '../../core/layout/regions.ts';
import { loadHash64 } from '../../env/xxhash.ts';
import {
  addBucket,
  type BucketChange,
  type BucketSettings,
  changeBucket,
  deleteBucket,
  hasBucket,
} from './change-bucket.ts';
import { type ChangeRequest, type Plan, planChange, startPlan } from './change-plan.ts';
import { abortChange, type MapDraft, nextStepOf } from './change-steps.ts';
import { copiesLeft } from './copies-left.ts';
import { bucketsLeaving } from './region-copies.ts';
import { plannedLosses, regionLosses } from './region-loss.ts';

const hash = await loadHash64();
const nobody = { nodes: [], stores: [] };
const regionNames: Readonly<Record<string, string>> = { a: 'ap', e: 'eu', u: 'us' };

/** The first letter of an ID determines the region. Other letters have none. */
function members(ids: string): MapMember[] {
  return ids.split(' ').map((id) => {
    const region = regionNames[id.charAt(0)];
    return memberOf(id, { host: id, ...(region && { region }) });
  });
}

function bucket(name: string, settings: Partial<Bucket> = {}): Bucket {
  return {
    name,
    replication: 3,
    readLevel: 'quorum',
    writeLevel: 'quorum',
    conflictPolicy: 'siblings',
    ...settings,
  } as Bucket;
}

const linearizable = {
  conflictPolicy: 'linearizable',
  readLevel: 'linearizable',
  writeLevel: 'linearizable',
} as const;
const plain = settledMap(
  {
    members: members('e1 e2 e3 e4').map(({ region: _, ...member }) => member),
    buckets: [
      bucket('carts'),
      bucket('default'),
      bucket('leases', linearizable),
      bucket('locks', linearizable),
      bucket('logs', { replication: 2, writeLevel: 'two' }),
    ],
  },
  { number: 3, partitions: 64, replication: 3 },
);

const decided = (draft: MapDraft): ClusterMap => ({ ...draft, deciders: [] });

function plan(map: ClusterMap, request: ChangeRequest): Plan {
  const planned = planChange(map, request, hash);
  if (planned.kind === 'rejected') throw new Error(planned.reason);
  return planned;
}

function started(map: ClusterMap, request: ChangeRequest): ClusterMap {
  return decided(startPlan(map, request, plan(map, request), nobody));
}

function changed(change: BucketChange): ClusterMap {
  if (change.kind !== 'changed') throw new Error(change.kind === 'rejected' ? change.reason : change.kind);
  return decided(change.map);
}

function finished(map: ClusterMap): ClusterMap {
  return map.change === undefined ? map : finished(stepped(map));
}

function stepped(map: ClusterMap): ClusterMap {
  const report = { number: map.number, store: 0, done: true, waitsFor: '', settledEpoch: 0, droppedUpTo: 0 };
  const reports = new Map(
    membersOf(map).map(({ id }, at) => [id, { ...report, store: 100 * map.number + at }]),
  );
  const step = nextStepOf(map, { reports, awayMs: () => 0 });
  if (step.kind === 'wait') throw new Error(step.for.join());
  return decided(step.map);
}

/** Returns each bucket's class and copies. */
function placesIn({ buckets }: Arrangement): Readonly<Record<string, string>> {
  return Object.fromEntries(
    buckets.map((each) => [each.name, `${each.ownerClass} ${replicationText(each)}`]),
  );
}

const named = started(plain, { nameRegion: 'eu' });
const us = members('u1 u2 u3');
const both = { eu: 3, us: 3 };
const addUs: ChangeRequest = { add: us, copies: { carts: both }, level: 'local-quorum' };
const adding = started(named, addUs);
const wide = finished(adding);

test('naming a region keeps every class and replica, and needs format 10', () => {
  expect(placesIn(named.present)).toEqual({
    carts: '3 eu=3',
    default: '3 eu=3',
    leases: '3 eu=3',
    locks: '3 eu=3',
    logs: '2 eu=2',
  });
  expect(named.change).toBeUndefined();
  expect(plan(plain, { nameRegion: 'eu' }).moves.copies).toBe(0);
  const cluster = { id: 'blue', replication: 3, partitions: 64 };
  const layout = new ClusterLayout({ node: nodeId('e1'), cluster, ...plain.present }, hash);
  const table = (): unknown =>
    layout.classNumbers.map((each) =>
      Array.from({ length: 64 }, (_, id) => layout.ownersOf(each, partitionId(id))),
    );
  const before = table();
  layout.adopt(named);
  expect([layout.region, table()]).toEqual(['eu', before]);
});

describe('adding a region', () => {
  test('moves only the named bucket to a new class, and sets its level from the start', () => {
    expect(placesIn(adding.present)).toMatchObject({ carts: '256 eu=3', default: '3 eu=3' });
    expect(placesIn(wide.present)).toMatchObject({ carts: '256 eu=3,us=3', default: '3 eu=3' });
    const levels = adding.present.buckets
      .slice(0, 2)
      .map(({ readLevel, writeLevel }) => [readLevel, writeLevel]);
    expect(levels).toEqual([
      ['local-quorum', 'local-quorum'],
      ['quorum', 'quorum'],
    ]);
    expect(plan(named, addUs).moves.copies).toBe(3 * 64);
  });

  test('keeps the classes if * treats all buckets alike, and keeps levels that are not quorums', () => {
    const { next, notes } = plan(named, { ...addUs, copies: { '*': both, logs: { eu: 2, us: 1 } } });
    expect(placesIn(next)).toMatchObject({ carts: '3 eu=3,us=3', locks: '3 eu=3,us=3', logs: '2 eu=2,us=1' });
    expect(next.buckets.slice(3)).toMatchObject([
      linearizable,
      { readLevel: 'local-quorum', writeLevel: 'two' },
    ]);
    expect(notes).toContain('--level replaces only quorum levels, so bucket logs keeps its default of two');
  });

  test('leaves the leaders and the class of linearizable buckets where they are', () => {
    const spread = { ap: 1, eu: 1, us: 2 };
    const { next } = plan(wide, { add: members('a1'), copies: { leases: spread, locks: spread } });
    expect(placesIn(next)).toMatchObject({ locks: '3 ap=1,eu=1,us=2@eu', default: '257 eu=3' });
  });

  test('can be extended or aborted in the copy phase', () => {
    const extended = started(adding, { copies: { default: both }, level: 'quorum' });
    expect(placesIn(finished(extended).present)).toMatchObject({
      carts: '256 eu=3,us=3',
      default: '257 eu=3,us=3',
    });
    const aborted = decided(abortChange(extended, nobody));
    expect([bucketsLeaving(aborted, 'us'), bucketsLeaving(aborted, 'eu')]).toEqual([
      ['carts', 'default'],
      [],
    ]);
    expect(placesIn(finished(aborted).present)).toMatchObject({ carts: '256 eu=3', default: '257 eu=3' });
  });

  test('cleans up a bucket that only a replaced plan was copying to the region', () => {
    const revised = started(adding, { copies: { carts: { eu: 3 }, default: both }, level: 'quorum' });
    const again = started(revised, { weights: { u1: 2 } });
    const aborted = decided(abortChange(again, nobody));
    expect(['us', 'eu'].map((region) => bucketsLeaving(aborted, region))).toEqual([['carts', 'default'], []]);
    expect(bucketsLeaving(stepped(stepped(again)), 'us')).toEqual(['carts']);
  });

  test('says so if the region gets no copies', () => {
    expect(plan(named, { add: members('a1') }).notes).toEqual([
      expect.stringContaining('no bucket has copies in ap'),
      'no data will move',
    ]);
  });
});

test('removing a region removes its members and copies, even if fewer members remain than the default had copies', () => {
  const all = finished(started(wide, { copies: { '*': both }, level: 'quorum' }));
  const left = finished(started(all, { removeRegions: ['eu'] }));
  expect([all.replication, left.replication, left.present.members]).toEqual([6, 3, us]);
  expect(placesIn(left.present)).toMatchObject({ carts: '256 us=3', locks: '3 us=3' });
});

test('a plan warns about the keys that only the lost members had', () => {
  const lost = named.present.members.map(({ id }) => id);
  expect(copiesLeft(wide, lost, hash).none).toBe(64);
  expect(
    copiesLeft(
      wide,
      us.map(({ id }) => id),
      hash,
    ).none,
  ).toBe(0);
  const { notes } = plan(wide, { removeRegions: ['eu'], lost, copies: { '*': { us: 3 } } });
  expect(notes.join()).toContain('their keys will be lost');
});

test.each<[string, ClusterMap, ChangeRequest]>([
  ['already has regions', named, { nameRegion: 'us' }],
  ['invalid region name "EU"', plain, { nameRegion: 'EU' }],
  ['cannot be combined', plain, { nameRegion: 'eu', weights: { e1: 2 } }],
  ['a change is in progress', started(plain, { weights: { e1: 2 } }), { nameRegion: 'eu' }],
  ['name its region first', plain, { add: us }],
  ['name its region first', plain, { copies: { carts: both } }],
  ['n5 has no region', named, { add: members('n5') }],
  ['cannot replace e1 in eu', wide, { replace: [[nodeId('e1'), members('u4')[0] as MapMember]] }],
  ['choose the default level of bucket carts', named, { add: us, copies: { carts: both } }],
  ['bucket cart does not exist', named, { ...addUs, copies: { cart: both } }],
  ['needs members in sa', wide, { copies: { carts: { eu: 3, sa: 1 } } }],
  ['needs 3 members in us', wide, { remove: [nodeId('u1')] }],
  ['the limit is 15', wide, { copies: { carts: { eu: 16 } } }],
  ['too few copies for its default level, two', wide, { copies: { logs: { us: 1 } } }],
  ['leases, locks share their leaders', wide, { copies: { locks: both } }],
  ['bucket default would have no copies left', wide, { removeRegions: ['eu'] }],
  ['sa is not a region', wide, { removeRegions: ['sa'] }],
  ['which the plan removes', wide, { removeRegions: ['us'], add: members('u4') }],
  ['would not change anything', wide, { copies: { carts: { us: 3, eu: 3, ap: 0 } } }],
  ['abort that change instead', adding, { removeRegions: ['us'] }],
])('rejects a plan: %s', (reason, map, request) => {
  expect(() => plan(map, request)).toThrow(reason);
});

describe('buckets', () => {
  const created = bucket('new', replicationOf(both));

  test('a new bucket shares the class of its kind, and a class is never reused', () => {
    expect(placesIn(changed(addBucket(wide, created)).present)['new']).toBe('256 eu=3,us=3');
    expect(placesIn(changed(addBucket(wide, { ...created, ...linearizable })).present)['new']).toBe(
      '257 eu=3,us=3',
    );
    const without = changed(deleteBucket(wide, 'carts', 0, 0));
    expect(placesIn(changed(addBucket(without, created)).present)['new']).toBe('257 eu=3,us=3');
  });

  test('a new bucket must fit the members before and after a change', () => {
    expect(() => changed(addBucket(adding, created))).toThrow('still being added');
    const local = changed(addBucket(adding, bucket('new', replicationOf({ eu: 3 }))));
    expect(placesIn(finished(local).present)['new']).toBe('257 eu=3');
  });

  test('a retried creation recognizes the copies, whatever the class', () => {
    const map = changed(addBucket(wide, created));
    expect([created, { ...created, copies: { eu: 4, us: 2 } }].map((each) => hasBucket(map, each))).toEqual([
      true,
      false,
    ]);
  });

  const alone = changed(deleteBucket(wide, 'leases', 0, 0));
  const level = { readLevel: 'quorum', writeLevel: 'quorum' } as const;

  test.each<[string, BucketSettings, string]>([
    ['default', { copies: both, ...level }, '257 eu=3,us=3'],
    ['default', { replication: 4 }, '257 eu=4'],
    ['carts', { copies: { us: 3 } }, '256 us=3'],
    ['locks', { copies: both, leaderRegion: 'us' }, '3 eu=3,us=3@us'],
    ['locks', { copies: { eu: 2, us: 3 } }, '3 eu=2,us=3@eu'],
  ])('changes %s with %j', (name, settings, place) => {
    expect(placesIn(finished(changed(changeBucket(alone, name, settings, 0))).present)[name]).toBe(place);
  });

  test.each<[string, string, BucketSettings]>([
    ['choose the default level', 'default', { copies: both }],
    ['set copies instead of replication', 'carts', { replication: 3 }],
    ['no copies in its leader region', 'locks', { leaderRegion: 'us' }],
    ['unchanged', 'carts', { copies: both }],
  ])('rejects a change: %s', (reason, name, settings) => {
    expect(() => changed(changeBucket(alone, name, settings, 0))).toThrow(reason);
  });
});

describe('voters', () => {
  const votersOf = (ids: string) => members(ids).map(({ id }) => ({ node: id, store: 1 }));

  test.each([
    ['e1 e2 e3 u1 u2 u3', 'e1 e2 e3', 'e1 e2 e3 u1 u2'],
    ['e1 e2 e3 u1 u2 u3', 'u1 u2 u3', 'e1 e2 u1 u2 u3'],
    ['e1 e2 e3 u1 u2 u3', 'e1 e3 u1 u2 u3', 'e1 e3 u1 u2 u3'],
    ['a1 e1 e2 e3 u1 u2 u3', 'e1 e2 e3 u1 u2', 'a1 e1 e2 u1 u2'],
    ['a1 a2 a3 e1 e2 e3 u1 u2 u3', 'a1 e1 e2 u1 u2', 'a1 e1 e2 u1 u2'],
    ['a1 e1 e2 e3 u1', 'e1 e2 e3', 'a1 e1 u1'],
    ['e1 e2 u1 u2', 'u1', 'e1 u1 u2'],
  ])('of %s, after %s, are %s', (ids, before, after) => {
    const choice = { members: members(ids), storeOf: () => 1, lost: [] };
    const voters = chooseVoters({ ...choice, before: votersOf(before) });
    expect(voters).toEqual(votersOf(after));
    expect(chooseVoters({ ...choice, before: voters })).toEqual(voters);
  });

  test('are chosen again if one region has more than it must', () => {
    const map = { ...wide, deciders: votersOf('e1 e2 e3 e4 u1') };
    expect([votersOf('e1 e2 e3 u1 u2'), map.deciders].map((each) => isBetterSpread(each, map))).toEqual([
      true,
      false,
    ]);
  });

  test('determine which losses need a recovery', () => {
    const map = { ...named, deciders: votersOf('e1 e2 e3') };
    const needs = (request: ChangeRequest): unknown =>
      plannedLosses(map, plan(map, request).next)
        .filter(({ needsRecovery }) => needsRecovery)
        .map(({ region }) => region);
    expect([needs(addUs), needs({ ...addUs, add: [...us, ...members('a1')] })]).toEqual([['eu'], []]);
  });
});

test('reports what the loss of a region means for each bucket', () => {
  const copies = {
    elsewhere: { us: 3 },
    third: { eu: 2, us: 2, ap: 1 },
    half: both,
    most: { eu: 3, us: 2 },
    only: { eu: 3 },
  };
  const buckets = Object.entries(copies).map(([name, counts]) => bucket(name, replicationOf(counts)));
  expect(regionLosses({ members: wide.present.members, buckets }, [])[0]).toEqual({
    region: 'eu',
    needsRecovery: true,
    unaffectedBuckets: ['elsewhere'],
    availableBuckets: ['third'],
    durableBuckets: ['half'],
    minorityBuckets: ['most'],
    lostBuckets: ['only'],
  });
  expect(regionLosses(plain.present, [])).toEqual([]);
});
