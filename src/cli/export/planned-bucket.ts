/** Decides whether a restore has to create a bucket, and with which settings. */

import type { BucketSettings } from './backup-folder.ts';

/** The parts of `kindred cluster export` that a restore needs. */
export interface ClusterConfiguration {
  readonly members: readonly object[];
  readonly buckets: readonly BucketSettings[];
}

export interface PlannedBucket {
  readonly name: string;
  /** True if the cluster already has the bucket. The restore doesn't change the settings of an existing bucket. */
  readonly exists: boolean;
  /** The settings for a new bucket. */
  readonly settings: Readonly<Record<string, unknown>>;
  /** The settings that the restore can't preserve, with their original values from the backup. */
  readonly had: Readonly<Record<string, string>>;
}

const responsesOf: Readonly<Record<string, number>> = { two: 2, three: 3 };

/** `saved` holds the settings in the backup, and `name` is the bucket's name in the target cluster. */
export function planBucket(
  { name: _, ...saved }: BucketSettings,
  name: string,
  { members, buckets }: ClusterConfiguration,
): PlannedBucket {
  const settings = fittingSettings(saved, members.length);
  const present = buckets.find((one) => one.name === name);
  const [before, now] = present === undefined ? [saved, settings] : [settings, present];
  const others = Object.entries(before).filter(([field, value]) => now[field] !== value);
  const had = Object.fromEntries(others.map(([field, value]) => [field, String(value)]));
  return { name, exists: present !== undefined, settings, had };
}

/** Caps the replication factor at the number of nodes, and the consistency levels at the replication factor. */
function fittingSettings(
  saved: Readonly<Record<string, unknown>>,
  nodes: number,
): Readonly<Record<string, unknown>> {
  const replication = Math.min(Number(saved['replication'] ?? nodes), nodes);
  const levels = (['read_level', 'write_level'] as const).filter(
    (field) => (responsesOf[String(saved[field])] ?? 0) > replication,
  );
  return { ...saved, replication, ...Object.fromEntries(levels.map((field) => [field, 'all'])) };
}
