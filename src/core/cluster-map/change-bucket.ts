/**
 * Creates, updates and deletes buckets. An update that moves no keys needs only one new map. During a membership change, such an
 * update applies to both the old and the new arrangement. Updates are rejected in the joint phase, because a new map would restart
 * anti-entropy. Changing the replication factor moves keys, so it goes through all three phases (change-steps.ts).
 */

import { grouped } from '../coordinator/failure.ts';
import type { Bucket } from '../layout/bucket.ts';
import { hasSameOwners } from '../layout/same-owners.ts';
import { ballotBound } from '../linearizable/revision-floor.ts';
import { beginChange, followedBy, type MapDraft } from './change-steps.ts';
import type { Arrangement, ClusterMap } from './cluster-map.ts';

export type BucketChange =
  | { readonly kind: 'changed'; readonly map: MapDraft }
  /** The bucket already has these settings. No new map is proposed, because that would delay any membership change in progress. */
  | { readonly kind: 'unchanged' }
  | BucketRejection;

interface BucketRejection {
  readonly kind: 'refused';
  readonly cause: 'request' | 'state';
  readonly reason: string;
}

export type BucketSettings = Partial<Omit<Bucket, 'name' | 'conflictPolicy'>>;

/** The maximum number of buckets, including `default`. */
const bucketsMax = 1_000;

export function addBucket(map: ClusterMap, bucket: Bucket): BucketChange {
  if (map.present.buckets.some(({ name }) => name === bucket.name)) {
    return rejected('state', `bucket ${bucket.name} already exists`);
  }
  if (map.deleted?.some(({ name, isGone }) => name === bucket.name && !isGone) === true) {
    const reason = `bucket ${bucket.name} was deleted, and members are still removing its keys; try again when "cluster status" no longer lists it`;
    return rejected('state', reason);
  }
  const count = map.present.buckets.length;
  if (count >= bucketsMax) {
    const reason = `the cluster has ${grouped(count)} buckets, and the limit is ${grouped(bucketsMax)}. Delete a bucket first`;
    return rejected('state', reason);
  }
  const members = Math.min(...arrangementsOf(map).map((arrangement) => arrangement.members.length));
  const problem = copiesProblem(bucket.replication, members);
  if (problem !== undefined) return rejected('state', problem);
  return withBuckets(map, (buckets) => [...buckets, bucket].sort((a, b) => (a.name < b.name ? -1 : 1)));
}

/** Returns true if the map has a bucket with this name and exactly these settings. */
export function hasBucket(map: ClusterMap, bucket: Bucket): boolean {
  const textOf = (each: Bucket): string => JSON.stringify(each, Object.keys(each).sort());
  return map.present.buckets.some((each) => each.name === bucket.name && textOf(each) === textOf(bucket));
}

export function changeBucket(
  map: ClusterMap,
  name: string,
  { replication, ...settings }: BucketSettings,
): BucketChange {
  const { present, change } = map;
  // The arrangement that the cluster is moving to.
  const next = change === undefined || change.step === 'tidy' ? present : change.other;
  const bucket = next.buckets.find((each) => each.name === name);
  if (bucket === undefined) return rejected('request', `bucket ${name} does not exist`);
  const withSettings = (buckets: readonly Bucket[]): readonly Bucket[] =>
    buckets.map((each) => (each.name === name ? { ...each, ...settings } : each));
  if (
    replication !== undefined &&
    replication !== bucket.replication &&
    bucket.conflictPolicy === 'linearizable'
  ) {
    const reason = `bucket ${name} is linearizable, so its replication factor of ${bucket.replication} cannot be changed; create another bucket instead`;
    return rejected('request', reason);
  }
  if (replication === undefined || replication === bucket.replication) {
    const isSame = JSON.stringify(bucket) === JSON.stringify({ ...bucket, ...settings });
    return isSame ? { kind: 'unchanged' } : withBuckets(map, withSettings);
  }
  if (change !== undefined && change.step !== 'copy') {
    const reason =
      'a membership change is finishing; try again when "cluster status" shows no change in progress';
    return rejected('state', reason);
  }
  const problem = copiesProblem(replication, next.members.length);
  if (problem !== undefined) return rejected('state', problem);
  const other = {
    ...next,
    buckets: withSettings(next.buckets).map((each) => (each.name === name ? { ...each, replication } : each)),
  };
  if (hasSameOwners({ present, change: undefined }, { present: other, change: undefined })) {
    return rejected('state', 'this would undo the change in progress; abort that change instead');
  }
  const changed = { ...map, present: { ...present, buckets: withSettings(present.buckets) } };
  return { kind: 'changed', map: beginChange(changed, other, { nodes: [], stores: [] }) };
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
  const roundsFrom = ballotBound(revision, nowMicros);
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
  if (change?.step === 'both') {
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

function rejected(cause: BucketRejection['cause'], reason: string): BucketRejection {
  return { kind: 'refused', cause, reason };
}
