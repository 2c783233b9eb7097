/** Decides whether a restore has to create a bucket, and with which settings. */

import {
  leaderRegionOf,
  type RegionCopies,
  regionCopiesText,
  replicationOf,
} from '../../core/layout/regions.ts';
import type { BucketSettings } from './backup-folder.ts';

/** The parts of `kindred cluster export` that a restore needs. */
export interface ClusterConfiguration {
  readonly members: readonly { readonly region?: string }[];
  readonly buckets: readonly BucketSettings[];
}

export interface PlannedBucket {
  readonly name: string;
  /** True if the cluster already has the bucket. The restore doesn't change the settings of an existing bucket. */
  readonly exists: boolean;
  /** The settings for a new bucket. */
  readonly settings: Readonly<Record<string, unknown>>;
  /** The settings that the restore can't preserve, with their original values. `copies` is empty if there were no regions. */
  readonly had: Readonly<Record<string, string>>;
}

const responsesOf: Readonly<Record<string, number>> = { two: 2, three: 3 };

/** `saved` holds the settings in the backup, and `name` is the bucket's name in the target cluster. */
export function planBucket(
  { name: _, ...saved }: BucketSettings,
  name: string,
  cluster: ClusterConfiguration,
): PlannedBucket {
  const settings = fittingSettings(saved, cluster);
  const present = cluster.buckets.find((one) => one.name === name);
  const copies = settings['copies'] as RegionCopies | undefined;
  if (present !== undefined) {
    // If the restore picked the region itself, leave the placement out of the reported differences, because
    // it didn't come from the backup.
    const isChosen = Object.keys(copies ?? {}).some(
      (region) => !Object.hasOwn(saved['copies'] ?? {}, region),
    );
    const { copies: _copies, replication: _replication, ...unplaced } = settings;
    return { name, exists: true, settings, had: differences(isChosen ? unplaced : settings, present) };
  }
  if (copies === undefined) return { name, exists: false, settings, had: differences(saved, settings) };
  // Without a leader region, CreateBucket would choose the cluster's first region instead of the one with the most copies.
  const needsLeader = saved['conflict_policy'] === 'linearizable' && Object.keys(copies).length > 1;
  return {
    name,
    exists: false,
    settings: { ...(needsLeader && { leader_region: leaderRegionOf(replicationOf(copies)) }), ...settings },
    had: differences({ copies: '', ...saved }, settings),
  };
}

/** Returns the settings in `before` that have a different value in `now`. */
function differences(
  before: PlannedBucket['settings'],
  now: PlannedBucket['settings'],
): PlannedBucket['had'] {
  const others = Object.entries(before).filter(([field, value]) => textOf(now[field]) !== textOf(value));
  return Object.fromEntries(others.map(([field, value]) => [field, textOf(value)]));
}

/** Returns a setting's value as `--set` accepts it. Only `copies` is an object. */
export function textOf(value: unknown): string {
  return typeof value === 'object' && value !== null
    ? regionCopiesText(value as RegionCopies)
    : String(value);
}

/** Caps the copies at what the cluster can hold, and the consistency levels at the number of copies. */
function fittingSettings(
  { copies: savedCopies, leader_region: leader, ...saved }: Readonly<Record<string, unknown>>,
  cluster: ClusterConfiguration,
): Readonly<Record<string, unknown>> {
  const { members } = cluster;
  const counts = (savedCopies ?? {}) as RegionCopies;
  const total = Number(saved['replication'] ?? members.length);
  // The number of copies to use in a single region. The total for several regions would be excessive there.
  const inOne = savedCopies === undefined ? total : Math.min(total, Math.max(3, ...Object.values(counts)));
  const { replication, copies } =
    members[0]?.region === undefined
      ? { replication: Math.min(inOne, members.length), copies: undefined }
      : replicationOf(fittingCopies(counts, inOne, cluster));
  const levels = (['read_level', 'write_level'] as const).filter(
    (field) => (responsesOf[String(saved[field])] ?? 0) > replication,
  );
  return {
    ...saved,
    replication,
    ...(copies !== undefined && { copies }),
    ...(leader !== undefined && copies?.[String(leader)] !== undefined && { leader_region: leader }),
    ...Object.fromEntries(levels.map((field) => [field, 'all'])),
  };
}

/**
 * Keeps the copies in those regions of the backup that also exist in the target cluster. If no region
 * matches, the bucket gets `inOne` copies in a single region, so that a restore never spreads data to more
 * regions than necessary.
 */
function fittingCopies(
  saved: RegionCopies,
  inOne: number,
  { members, buckets }: ClusterConfiguration,
): RegionCopies {
  const capped = (region: string, count: number): readonly [string, number] => [
    region,
    Math.min(count, members.filter((member) => member.region === region).length),
  ];
  const kept = Object.entries(saved).map(([region, count]) => capped(region, count));
  if (kept.some(([, count]) => count > 0)) return Object.fromEntries(kept);
  const usual = Object.entries(buckets.find(({ name }) => name === 'default')?.['copies'] as RegionCopies);
  const [region = ''] = usual.sort(([, a], [, b]) => b - a)[0] ?? [];
  return Object.fromEntries([capped(region, inOne)]);
}
