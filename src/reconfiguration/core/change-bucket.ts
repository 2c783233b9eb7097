/**
 * Creates, updates and deletes buckets. An update that moves no keys needs only one new map. During a membership change, such an
 * update applies to both the old and the new arrangement. Updates are rejected in the joint phase, because a new map would restart
 * anti-entropy. Changing the replication factor moves keys, so it goes through all three phases (change-steps.ts).
 */

import {
  type Arrangement,
  type ClusterMap,
  hasRegions,
  targetOf,
} from '../../core/cluster-map/cluster-map.ts';
import { grouped } from '../../core/failure.ts';
import { sinceAfter } from '../../core/history/history-limits.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { machineCount } from '../../core/layout/machines.ts';
import { classForNewBucket, lastClassOf } from '../../core/layout/region-classes.ts';
import { regionCopiesText, replicationText } from '../../core/layout/regions.ts';
import { hasSameOwners } from '../../core/layout/same-owners.ts';
import {
  ballotBound,
  restorableRevisionMax,
  restoredBallotBound,
} from '../../core/linearizable/revision-floor.ts';
import { beginChange, followedBy, type MapDraft } from './change-steps.ts';
import { deletedWithNew } from './deleted-buckets.ts';
import { gainsSecondRegion, regionCopiesProblem, withCopies, withSplitClasses } from './region-copies.ts';
import { type Rejection, rejected } from './rejection.ts';

export type BucketChange =
  | { readonly kind: 'changed'; readonly map: MapDraft }
  /** The bucket already has these settings. No new map is proposed, because that would delay any membership change in progress. */
  | { readonly kind: 'unchanged' }
  | Rejection;

export type BucketSettings = Partial<Omit<Bucket, 'name' | 'conflictPolicy' | 'ownerClass' | 'historySince'>>;

/** The maximum number of buckets, including `default`. */
const bucketsMax = 1_000;

export function addBucket(map: ClusterMap, bucket: Bucket): BucketChange {
  if (map.present.buckets.some(({ name }) => name === bucket.name)) {
    return rejected('state', `bucket ${bucket.name} already exists`);
  }
  if (map.deleted?.some(({ name, isGone }) => name === bucket.name && !isGone) === true) {
    const reason = `bucket ${bucket.name} was deleted, and members are still removing its keys; try again when "kindred cluster status" no longer lists it`;
    return rejected('state', reason);
  }
  const count = map.present.buckets.length;
  if (count >= bucketsMax) {
    const reason = `the cluster has ${grouped(count)} buckets, and the limit is ${grouped(bucketsMax)}. Delete a bucket first`;
    return rejected('state', reason);
  }
  const problem = newBucketProblem(map, bucket);
  if (problem !== undefined) return rejected('state', problem);
  const lists = arrangementsOf(map).map(({ buckets }) => buckets);
  const added = hasRegions(map)
    ? {
        ...bucket,
        ownerClass: classForNewBucket(bucket, lists, lastClassOf(map.present.buckets, map.lastClass)),
      }
    : bucket;
  return withBuckets({ ...map, ...deletedWithNew(map, bucket.name) }, (buckets) =>
    [...buckets, added].sort((a, b) => (a.name < b.name ? -1 : 1)),
  );
}

/**
 * During a membership change, a new bucket is added to both the old and the new arrangement. Each arrangement
 * must have enough members for the bucket's copies.
 */
function newBucketProblem(map: ClusterMap, bucket: Bucket): string | undefined {
  const arrangements = arrangementsOf(map);
  if (hasRegions(map) !== (bucket.copies !== undefined))
    return "the bucket's settings do not match the cluster's regions, which may have just been named; try again";
  if (bucket.copies === undefined)
    return copiesProblem(
      bucket.replication,
      Math.min(...arrangements.map(({ members }) => machineCount(members))),
    );
  const problem = regionCopiesProblem(bucket, targetOf(map).members);
  if (problem !== undefined || arrangements.every(({ members }) => !regionCopiesProblem(bucket, members)))
    return problem;
  return `the copies ${regionCopiesText(bucket.copies)} need members that are still being added; try again when "kindred cluster status" shows no change in progress`;
}

/** Returns true if the map has a bucket with this name and exactly these settings. */
export function hasBucket(map: ClusterMap, bucket: Bucket): boolean {
  const textOf = ({ ownerClass: _, ...each }: Bucket): string =>
    JSON.stringify({ ...each, copies: replicationText(each) }, [...Object.keys(each), 'copies'].sort());
  return map.present.buckets.some((each) => each.name === bucket.name && textOf(each) === textOf(bucket));
}

export function changeBucket(
  map: ClusterMap,
  name: string,
  wanted: BucketSettings,
  nowMicros: number,
): BucketChange {
  const { replication: _, copies: __, leaderRegion: ___, ...named } = wanted;
  const { present, change } = map;
  const next = targetOf(map);
  const bucket = next.buckets.find((each) => each.name === name);
  if (bucket === undefined) return rejected('request', `bucket ${name} does not exist`);
  const historySince = sinceAfter(bucket, { ...bucket, ...named }, nowMicros);
  const settings = historySince === bucket.historySince ? named : { ...named, historySince };
  const withSettings = (buckets: readonly Bucket[]): readonly Bucket[] =>
    buckets.map((each) => (each.name === name ? { ...each, ...settings } : each));
  const placed = hasRegions(map) ? placedInRegions(bucket, wanted) : placedByFactor(bucket, wanted);
  if (typeof placed === 'string') return rejected('request', placed);
  if (replicationText(placed) === replicationText(bucket)) {
    const isSame = JSON.stringify(bucket) === JSON.stringify({ ...bucket, ...settings });
    return isSame ? { kind: 'unchanged' } : withBuckets(map, withSettings);
  }
  if (change !== undefined && change.step !== 'copy') {
    const reason =
      'a membership change is finishing; try again when "kindred cluster status" shows no change in progress';
    return rejected('state', reason);
  }
  const problem = hasRegions(map)
    ? regionCopiesProblem({ ...placed, ...settings }, next.members)
    : copiesProblem(placed.replication, machineCount(next.members));
  if (problem !== undefined) return rejected('state', problem);
  const other = {
    ...next,
    buckets: withSettings(next.buckets.map((each) => (each === bucket ? placed : each))),
  };
  if (hasSameOwners({ present, change: undefined }, { present: other, change: undefined })) {
    return rejected('state', 'this would undo the change in progress; abort that change instead');
  }
  const both = { present: { ...present, buckets: withSettings(present.buckets) }, next: other };
  const split = hasRegions(map) ? withSplitClasses(map, both.present, both.next) : both;
  if (typeof split === 'string') return rejected('request', split);
  const changed = { ...map, present: split.present };
  return { kind: 'changed', map: beginChange(changed, split.next, { nodes: [], stores: [] }) };
}

/** Returns the bucket with the requested replication factor, or an error message. */
function placedByFactor(bucket: Bucket, wanted: BucketSettings): Bucket | string {
  const { replication = bucket.replication } = wanted;
  if ((wanted.copies ?? wanted.leaderRegion) !== undefined)
    return 'the cluster has no regions; name its region first, or set the replication factor instead';
  if (replication !== bucket.replication && bucket.conflictPolicy === 'linearizable')
    return `bucket ${bucket.name} is linearizable, so its replication factor of ${bucket.replication} cannot be changed; create another bucket instead`;
  return { ...bucket, replication };
}

/** Returns the bucket with the requested copies and leader region, or an error message. */
function placedInRegions(bucket: Bucket, wanted: BucketSettings): Bucket | string {
  const { name, copies: before = {} } = bucket;
  const { replication = bucket.replication } = wanted;
  const [region = '', second] = Object.keys(before);
  if (wanted.copies === undefined && second !== undefined && replication !== bucket.replication)
    return `bucket ${name} has copies in several regions (${regionCopiesText(before)}); set copies instead of replication`;
  const placed = withCopies(
    bucket,
    wanted.copies ?? (second === undefined ? { [region]: replication } : before),
  );
  if (
    gainsSecondRegion(bucket, placed) &&
    (wanted.readLevel === undefined || wanted.writeLevel === undefined)
  )
    return `choose the default level of bucket ${name}, which would span regions: add --level local-quorum or --level quorum, or set read_level and write_level`;
  return 'leaderRegion' in wanted ? { ...placed, leaderRegion: wanted.leaderRegion } : placed;
}

/** Deletes a bucket immediately. Its name stays reserved until all members have dropped its data (`deleted-buckets.ts`). */
export function deleteBucket(
  map: ClusterMap,
  name: string,
  recentRevision: number,
  nowMicros: number,
): BucketChange {
  if (name === 'default') return rejected('request', 'the default bucket cannot be deleted');
  const deleted = map.present.buckets.find((bucket) => bucket.name === name);
  if (deleted === undefined) return rejected('request', `bucket ${name} does not exist`);
  const changed = withBuckets(map, (buckets) => buckets.filter((bucket) => bucket.name !== name));
  if (changed.kind !== 'changed') return changed;
  const others = map.deleted?.filter((bucket) => bucket.name !== name) ?? [];
  const draft = { ...changed.map, deleted: [...others, { name, by: changed.map.number, isGone: false }] };
  if (deleted.conflictPolicy !== 'linearizable') return { kind: 'changed', map: draft };
  // If the bucket is recreated, it must not accept or reissue revisions that the deleted bucket used.
  const roundsFrom = Math.max(map.roundsFrom ?? 0, ballotBound(recentRevision, nowMicros));
  return { kind: 'changed', map: { ...draft, roundsFrom } };
}

/** Returns a map under which all new revisions of linearizable keys exceed `revision`. See `revision-floor.ts`. */
export function advanceRevisions(map: ClusterMap, revision: number, nowMicros: number): BucketChange {
  if (revision > restorableRevisionMax) {
    const reason = `the revision ${revision} is too high to continue from: the limit is ${restorableRevisionMax}`;
    return rejected('request', reason);
  }
  const roundsFrom = restoredBallotBound(revision, nowMicros);
  if (roundsFrom <= (map.roundsFrom ?? 0)) return { kind: 'unchanged' };
  const changed = withBuckets(map, (buckets) => buckets);
  return changed.kind === 'changed' ? { kind: 'changed', map: { ...changed.map, roundsFrom } } : changed;
}

/** Returns an error message if the cluster has too few members for the replication factor. */
export function copiesProblem(copies: number, members: number): string | undefined {
  if (copies <= members) return undefined;
  return `a replication factor of ${copies} requires at least ${copies} members, but the cluster has ${members}; add members first`;
}

function arrangementsOf({ present, change }: ClusterMap): readonly Arrangement[] {
  return change === undefined ? [present] : [present, change.other];
}

function withBuckets(
  map: ClusterMap,
  changed: (buckets: readonly Bucket[]) => readonly Bucket[],
): BucketChange {
  const { present, change } = map;
  if (change?.step === 'joint') {
    return rejected('state', 'a membership change is in its joint phase; try again in a few seconds');
  }
  const withNew = (arrangement: Arrangement): Arrangement => ({
    ...arrangement,
    buckets: changed(arrangement.buckets),
  });
  return {
    kind: 'changed',
    map: followedBy(map, {
      present: withNew(present),
      change: change && { ...change, other: withNew(change.other) },
    }),
  };
}
