/** The parts of a membership plan that concern regions. See `change-plan.ts`. */

import {
  type Arrangement,
  type ClusterMap,
  hasRegions,
  type MapMember,
  membersOf,
} from '../../core/cluster-map/cluster-map.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import {
  type RegionCopies,
  regionNamePattern,
  regionNameRule,
  regionsOf,
} from '../../core/layout/regions.ts';
import { gainsSecondRegion, regionCopiesProblem, withCopies, withSplitClasses } from './region-copies.ts';
import { PlanRejected } from './rejection.ts';

export const majorityLevels = ['quorum', 'local-quorum', 'each-quorum'] as const;

export interface RegionRequest {
  /** The name for the first region of a cluster that has no regions yet. */
  readonly nameRegion?: string;
  /** The new copies by bucket name. `*` stands for all other buckets. */
  readonly copies?: Readonly<Record<string, RegionCopies>>;
  /** The default consistency level for buckets that expand from one region to several. */
  readonly level?: (typeof majorityLevels)[number];
  /** The regions to remove, with their members and copies. */
  readonly removeRegions?: readonly string[];
}

/**
 * Puts all members and copies into one region. Placement stays the same, and each bucket keeps its class, so no data moves and the
 * Merkle trees and Paxos promises stay valid.
 */
export function namedArrangement(map: ClusterMap, region: string): Arrangement {
  const { members, buckets } = map.present;
  if (hasRegions(map)) {
    const reason = `the cluster already has regions (${regionsOf(members).join(', ')}), and a region cannot be renamed`;
    throw new PlanRejected(reason, 'state');
  }
  if (!regionNamePattern.test(region))
    throw new PlanRejected(`invalid region name ${JSON.stringify(region)}: it must be ${regionNameRule}`);
  if (map.change !== undefined) {
    const reason = 'a change is in progress; name the region when "kindred cluster status" shows none';
    throw new PlanRejected(reason, 'state');
  }
  return {
    members: members.map((member) => ({ ...member, region })),
    buckets: buckets.map((bucket) => ({
      ...bucket,
      copies: { [region]: bucket.replication },
      ownerClass: bucket.replication,
    })),
  };
}

/**
 * Throws PlanRejected if a joining node's region is invalid. The node must have a region if and only if the
 * cluster has regions. A replacement must be in the same region as the member that it replaces.
 */
export function checkRegionOf(map: ClusterMap, { id, region }: MapMember, replaced?: MapMember): void {
  if (region !== undefined && !hasRegions(map))
    throw new PlanRejected(`${id} is in the region ${region}, but ${unnamed}`, 'state');
  if (region === undefined && hasRegions(map)) {
    const reason = `${id} has no region, but the members do; restart it with --member REGION/${id}@HOST, or set its region in the configuration file`;
    throw new PlanRejected(reason);
  }
  if (region !== undefined && !regionNamePattern.test(region))
    throw new PlanRejected(`the region of ${id} must be ${regionNameRule}`);
  if (replaced !== undefined && replaced.region !== region) {
    const reason = `${id} is in ${region}, so it cannot replace ${replaced.id} in ${replaced.region}; start the replacement in ${replaced.region}`;
    throw new PlanRejected(reason);
  }
}

const unnamed =
  'the cluster has no regions; name its region first with "kindred cluster plan --name-region NAME"';

/** Throws PlanRejected if the request refers to regions that the cluster doesn't have. */
export function checkRegionRequest(map: ClusterMap, { copies, level, removeRegions }: RegionRequest): void {
  if (!hasRegions(map) && (copies ?? level ?? removeRegions) !== undefined)
    throw new PlanRejected(unnamed, 'state');
  const regions = regionsOf(membersOf(map));
  const unknown = removeRegions?.find((region) => !regions.includes(region));
  if (unknown !== undefined)
    throw new PlanRejected(`${unknown} is not a region; the regions are ${regions.join(', ')}`);
}

export interface RegionPlan {
  /** The current arrangement, with the owner classes and default levels that apply once the change starts. */
  readonly present: Arrangement;
  readonly next: Arrangement;
  readonly notes: readonly string[];
}

/** Applies the request to the buckets of `target`, which already has its new members. */
export function planRegions(map: ClusterMap, target: Arrangement, request: RegionRequest): RegionPlan {
  const { members } = target;
  const buckets = bucketsAfter(target.buckets, request);
  const problem = buckets.map((bucket) => regionCopiesProblem(bucket, members)).find(Boolean);
  if (problem !== undefined) throw new PlanRejected(problem);
  const spreading = buckets.filter((bucket, at) => gainsSecondRegion(target.buckets[at] as Bucket, bucket));
  const { level } = request;
  if (spreading.length > 0 && level === undefined) {
    throw new PlanRejected(
      `choose the default level of ${namesOf(spreading)}, which would span regions: --level local-quorum keeps requests in their region, and --level quorum keeps reads consistent across regions but makes every request wait for another region`,
    );
  }
  // Apply the new default level as soon as the change starts. Otherwise, a client could write at QUORUM in
  // the joint phase, and then miss its own write with a LOCAL_QUORUM read in the new region.
  //
  // Applying the level early is harmless. Before the joint phase, or after an abort, the bucket is served
  // from a single region. QUORUM, LOCAL_QUORUM and EACH_QUORUM are then equivalent.
  const leveled = (each: Bucket): Bucket =>
    level !== undefined && spreading.some(({ name }) => name === each.name)
      ? {
          ...each,
          ...(isMajority(each.readLevel) && { readLevel: level }),
          ...(isMajority(each.writeLevel) && { writeLevel: level }),
        }
      : each;
  const split = withSplitClasses(
    map,
    { ...map.present, buckets: map.present.buckets.map(leveled) },
    { members, buckets: buckets.map(leveled) },
  );
  if (typeof split === 'string') throw new PlanRejected(split);
  return { ...split, notes: [...levelNotes(spreading, level), ...idleNotes(map, split.next)] };
}

function bucketsAfter(
  buckets: readonly Bucket[],
  { copies = {}, removeRegions = [] }: RegionRequest,
): readonly Bucket[] {
  const wanted = new Map(Object.entries(copies));
  for (const name of wanted.keys()) {
    if (name !== '*' && !buckets.some((bucket) => bucket.name === name))
      throw new PlanRejected(`bucket ${name} does not exist`);
  }
  return buckets.map((bucket) => {
    const kept = Object.entries(bucket.copies ?? {}).filter(([region]) => !removeRegions.includes(region));
    return withCopies(bucket, wanted.get(bucket.name) ?? wanted.get('*') ?? Object.fromEntries(kept));
  });
}

function levelNotes(spreading: readonly Bucket[], level: RegionRequest['level']): readonly string[] {
  if (spreading.length === 0)
    return level === undefined ? [] : ['--level has no effect, because no bucket gains its second region'];
  const own = spreading.filter(({ readLevel, writeLevel }) => ![readLevel, writeLevel].every(isMajority));
  const changed = spreading.filter(({ readLevel, writeLevel }) => [readLevel, writeLevel].some(isMajority));
  return [
    ...(changed.length > 0
      ? [`${namesOf(changed)} will default to ${level} as soon as the change starts`]
      : []),
    ...own.map(
      ({ name, readLevel, writeLevel }) =>
        `--level replaces only quorum levels, so bucket ${name} keeps its default of ${[...new Set([readLevel, writeLevel])].filter((each) => !isMajority(each)).join(' and ')}`,
    ),
    `fixed levels such as two count replicas in all regions, so reads and writes at those levels may not overlap in ${namesOf(spreading)}`,
  ];
}

/** Warns about new regions that get no copies, in case the operator forgot `--copies`. */
function idleNotes({ present }: ClusterMap, { members, buckets }: Arrangement): readonly string[] {
  const known = regionsOf(present.members);
  return regionsOf(members)
    .filter((region) => !known.includes(region) && buckets.every(({ copies }) => !copies?.[region]))
    .map(
      (region) =>
        `no bucket has copies in ${region}, so its members will only vote and forward requests; to store data there, add --copies`,
    );
}

function isMajority(level: Bucket['readLevel']): boolean {
  return majorityLevels.some((each) => each === level);
}

function namesOf(buckets: readonly Bucket[]): string {
  return `${buckets.length === 1 ? 'bucket' : 'buckets'} ${buckets.map(({ name }) => name).join(', ')}`;
}
