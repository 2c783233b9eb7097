/**
 * The rules for a bucket's copies in a cluster with regions. The same rules apply to membership plans and to
 * bucket changes.
 */

import {
  type Arrangement,
  type ClusterMap,
  type LayoutChange,
  type MapMember,
  targetOf,
} from '../../core/cluster-map/cluster-map.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { copiesMax } from '../../core/layout/owner-class.ts';
import { lastClassOf, splitClasses } from '../../core/layout/region-classes.ts';
import {
  leaderRegionOf,
  type RegionCopies,
  regionsOf,
  replicationOf,
  undersizedRegion,
} from '../../core/layout/regions.ts';

/**
 * Returns the bucket with the given copies. A linearizable bucket keeps its leader region as long as the
 * bucket still has copies there.
 */
export function withCopies(bucket: Bucket, copies: RegionCopies): Bucket {
  const { leaderRegion, ...rest } = bucket;
  const changed = { ...rest, ...replicationOf(copies) };
  const before = bucket.conflictPolicy === 'linearizable' ? leaderRegionOf(bucket) : undefined;
  if (before === undefined || changed.copies?.[before] === undefined) return changed;
  // Set `leaderRegion` only if necessary. Setting it forces the non-linearizable buckets in the same owner
  // class into a new class.
  const isImplied = leaderRegion === undefined && leaderRegionOf(changed) === before;
  return isImplied ? changed : { ...changed, leaderRegion: before };
}

/**
 * Returns true if a non-linearizable bucket expands from one region to several. The operator must then choose
 * its default level, because QUORUM requests may start to wait for another region.
 */
export function gainsSecondRegion(before: Bucket, after: Bucket): boolean {
  const regionsIn = ({ copies = {} }: Bucket): number => Object.keys(copies).length;
  return after.conflictPolicy !== 'linearizable' && regionsIn(before) === 1 && regionsIn(after) > 1;
}

/** Returns an error message if the bucket's copies are invalid, or if the members can't hold them. */
export function regionCopiesProblem(bucket: Bucket, members: readonly MapMember[]): string | undefined {
  const { name, replication, copies = {}, leaderRegion } = bucket;
  if (replication < 1)
    return `bucket ${name} would have no copies left; give it copies in another region with --copies, or delete it first`;
  if (replication > copiesMax)
    return `bucket ${name} would have ${replication} copies, but the limit is ${copiesMax}`;
  const small = undersizedRegion(copies, members);
  if (small?.members === 0)
    return `bucket ${name} needs members in ${small.region}, but the regions would be ${regionsOf(members).join(', ')}; add members in ${small.region}, or change the bucket's copies`;
  if (small !== undefined)
    return `bucket ${name} needs ${small.copies} members in ${small.region}, which would have only ${small.members}; add members, or use fewer copies`;
  if (leaderRegion !== undefined && copies[leaderRegion] === undefined)
    return `bucket ${name} has no copies in its leader region, ${leaderRegion}`;
  const level = [bucket.readLevel, bucket.writeLevel].find(
    (each) => (each === 'two' && replication < 2) || (each === 'three' && replication < 3),
  );
  return (
    level &&
    `bucket ${name} would have too few copies for its default level, ${level}; change that level first`
  );
}

/** Splits the owner classes whose buckets get different copies in `next`. Returns an error message if that's impossible. */
export function withSplitClasses(
  { lastClass }: Pick<ClusterMap, 'lastClass'>,
  present: Arrangement,
  next: Arrangement,
): { readonly present: Arrangement; readonly next: Arrangement } | string {
  const split = splitClasses(present.buckets, next.buckets, lastClassOf(present.buckets, lastClass));
  if (split.kind === 'inseparable')
    return `the linearizable buckets ${split.buckets.join(', ')} share their leaders, so they must keep the same copies and leader region; change all of them in one "kindred cluster plan"`;
  return { present: { ...present, buckets: split.present }, next: { ...next, buckets: split.next } };
}

/**
 * Returns the region in which to place a bucket that specifies only a replication factor. This is
 * `firstRegion` if the map names one and that region still exists. Otherwise, it is the region with the most
 * copies of the `default` bucket.
 */
export function firstRegionOf(map: Pick<ClusterMap, 'present' | 'change' | 'firstRegion'>): string {
  const { members, buckets } = targetOf(map);
  if (map.firstRegion !== undefined && regionsOf(members).includes(map.firstRegion)) return map.firstRegion;
  const copies = Object.entries(buckets.find(({ name }) => name === 'default')?.copies ?? {});
  return copies.sort(([, a], [, b]) => b - a)[0]?.[0] as string;
}

/** Builds the `withdrawn` field for a change that replaces `replaced`. The field is omitted if it would be empty. */
export function withdrawnField(replaced: LayoutChange, next: Arrangement): Pick<LayoutChange, 'withdrawn'> {
  const later = new Map(next.buckets.map(({ name, copies }) => [name, copies]));
  const shrunk = replaced.other.buckets.filter(({ name, copies = {} }) =>
    Object.keys(copies).some((region) => later.get(name)?.[region] === undefined),
  );
  const names = new Set([...(replaced.withdrawn ?? []), ...shrunk.map(({ name }) => name)]);
  return names.size === 0 ? {} : { withdrawn: [...names].sort() };
}

/**
 * Returns the buckets that the region must drop in the cleanup phase. They no longer have copies in the
 * region, but its members may have stored or copied their data.
 */
export function bucketsLeaving(
  { present, change }: Pick<ClusterMap, 'present' | 'change'>,
  region: string,
): readonly string[] {
  const namesIn = (buckets: readonly Bucket[] = []): readonly string[] =>
    buckets.filter(({ copies }) => copies?.[region] !== undefined).map(({ name }) => name);
  const kept = namesIn(present.buckets);
  const former = new Set([...(change?.withdrawn ?? []), ...namesIn(change?.other.buckets)]);
  return [...former].filter((name) => !kept.includes(name));
}
