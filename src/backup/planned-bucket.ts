/** Decides whether a restore has to create a bucket, and with which settings. */

import {
  leaderRegionOf,
  type RegionCopies,
  regionCopiesText,
  replicationOf,
} from '../core/layout/regions.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import type { BucketSettings } from './backup-folder.ts';

/** The parts of `kindred cluster export` that a restore needs. */
export interface ClusterConfiguration {
  readonly cluster?: { readonly replication?: number };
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
  /** The number of replicas that the bucket has after the restore. */
  readonly replicas: number;
  /** The number of replicas that the bucket should have instead, if it has too few for the cluster or for the user's choice. */
  readonly betterReplicas: number | undefined;
  /** Whether the bucket is linearizable in the target cluster. */
  readonly isLinearizable: boolean;
}

type Settings = PlannedBucket['settings'];

/** With fewer replicas, a quorum doesn't survive the loss of a node. */
const safeReplicas = 3;

const responsesOf: Readonly<Record<string, number>> = { two: 2, three: 3 };

/**
 * `saved` holds the settings in the backup, and `name` is the bucket's name in the target cluster. `replication` replaces the saved
 * number of replicas in each of the bucket's regions. Throws UsageError if the cluster has too few nodes for `replication`.
 */
export function planBucket(
  { name: _, ...saved }: BucketSettings,
  name: string,
  cluster: ClusterConfiguration,
  replication?: number,
): PlannedBucket {
  const present = cluster.buckets.find((one) => one.name === name);
  const fitting = fittingSettings(saved, cluster, replication);
  // The copies of a bucket that spans regions are always a deliberate choice.
  const keepsReplicas =
    present !== undefined || replication !== undefined || Object.keys(saved['copies'] ?? {}).length > 1;
  const settings = keepsReplicas ? fitting : withDefaultReplicas(fitting, cluster);
  const plan = settingsPlan(saved, settings, present);
  const actual = present ?? settings;
  const replicas = Number(actual['replication']);
  const [region, second] = Object.keys(actual['copies'] ?? {});
  const wanted = Math.min(replication ?? safeReplicas, membersIn(cluster, region));
  return {
    name,
    ...plan,
    // The user has chosen the number of replicas, so a difference from the backup isn't worth reporting.
    ...(replication !== undefined && { had: withoutPlacement(plan.had) }),
    replicas,
    betterReplicas: second === undefined && replicas < wanted ? wanted : undefined,
    isLinearizable: actual['conflict_policy'] === 'linearizable',
  };
}

/** Raises the replicas to the cluster's default. In a region, that is the number of copies that the bucket `default` has there. */
function withDefaultReplicas(settings: Settings, cluster: ClusterConfiguration): Settings {
  const [region] = Object.keys(settings['copies'] ?? {});
  const usual = cluster.buckets.find(({ name }) => name === 'default')?.['copies'] as
    | RegionCopies
    | undefined;
  const wanted = region === undefined ? cluster.cluster?.replication : usual?.[region];
  const replication = Math.min(wanted ?? 0, membersIn(cluster, region));
  if (replication <= Number(settings['replication'])) return settings;
  return { ...settings, replication, ...(region !== undefined && { copies: { [region]: replication } }) };
}

/** Removes the settings that say how many replicas a bucket has, and where they are. */
export function withoutPlacement<Value>({
  copies: _copies,
  replication: _replication,
  leader_region: _leader,
  ...others
}: Readonly<Record<string, Value>>): Readonly<Record<string, Value>> {
  return others;
}

function settingsPlan(
  saved: Settings,
  settings: Settings,
  present: Settings | undefined,
): Pick<PlannedBucket, 'exists' | 'settings' | 'had'> {
  const copies = settings['copies'] as RegionCopies | undefined;
  if (present !== undefined) {
    // If the restore picked the region itself, leave the placement out of the reported differences, because
    // it didn't come from the backup.
    const isChosen = Object.keys(copies ?? {}).some(
      (region) => !Object.hasOwn(saved['copies'] ?? {}, region),
    );
    // Also leave it out if applying it would remove replicas.
    const hasMore =
      Number(present['replication']) > Number(settings['replication']) ||
      Object.entries((copies && present['copies']) ?? {}).some(
        ([region, count]) => count > (copies?.[region] ?? 0),
      );
    const compared = isChosen || hasMore ? withoutPlacement(settings) : settings;
    // A bucket omits these settings unless it has them, and an empty value resets them.
    const optional = ['ttl_ms', 'history', 'history_ms'].filter((field) => present[field] !== undefined);
    const unset = Object.fromEntries(optional.map((field) => [field, '']));
    return { exists: true, settings, had: differences({ ...unset, ...compared }, present) };
  }
  if (copies === undefined) return { exists: false, settings, had: differences(saved, settings) };
  // Without a leader region, CreateBucket would choose the cluster's first region instead of the one with the most copies.
  const needsLeader = saved['conflict_policy'] === 'linearizable' && Object.keys(copies).length > 1;
  return {
    exists: false,
    settings: { ...(needsLeader && { leader_region: leaderRegionOf(replicationOf(copies)) }), ...settings },
    had: differences({ copies: '', ...saved }, settings),
  };
}

/** Returns the settings in `before` that have a different value in `now`. */
function differences(before: Settings, now: Settings): PlannedBucket['had'] {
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
  chosen: number | undefined,
): Settings {
  const { members } = cluster;
  const counts = (savedCopies ?? {}) as RegionCopies;
  const total = Number(saved['replication'] ?? members.length);
  // The number of copies to use in a single region. The total for several regions would be excessive there.
  const inOne = savedCopies === undefined ? total : Math.min(total, Math.max(3, ...Object.values(counts)));
  const { replication, copies } =
    members[0]?.region === undefined
      ? { replication: replicasIn(cluster, undefined, inOne, chosen), copies: undefined }
      : replicationOf(fittingCopies(counts, inOne, cluster, chosen));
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
  cluster: ClusterConfiguration,
  chosen: number | undefined,
): RegionCopies {
  const { buckets } = cluster;
  const capped = (region: string, count: number): readonly [string, number] => [
    region,
    replicasIn(cluster, region, count, chosen),
  ];
  const kept = Object.entries(saved).map(([region, count]) => capped(region, count));
  if (kept.some(([, count]) => count > 0)) return Object.fromEntries(kept);
  const usual = Object.entries(buckets.find(({ name }) => name === 'default')?.['copies'] as RegionCopies);
  const [region = ''] = usual.sort(([, a], [, b]) => b - a)[0] ?? [];
  return Object.fromEntries([capped(region, inOne)]);
}

/** Returns the number of replicas for a region, or for a cluster without regions. Throws UsageError. */
function replicasIn(
  cluster: ClusterConfiguration,
  region: string | undefined,
  saved: number,
  chosen: number | undefined,
): number {
  const members = membersIn(cluster, region);
  if (chosen === undefined || members === 0) return Math.min(saved, members);
  if (chosen <= members) return chosen;
  const where = region === undefined ? 'the cluster' : `region ${region}`;
  throw new UsageError(
    `--replication ${chosen} requires ${chosen} nodes, but ${where} has ${members}. Nothing was restored. Choose a lower number, or add nodes first`,
  );
}

function membersIn({ members }: ClusterConfiguration, region: string | undefined): number {
  return members.filter((member) => region === undefined || member.region === region).length;
}
