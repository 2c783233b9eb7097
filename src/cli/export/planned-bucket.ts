/** What has to be done about a bucket of a backup before its records come: it is created, or is there already. */

import type { BucketSettings } from './backup-folder.ts';

/** `kindred cluster export`, as far as a restore needs it. */
export interface ClusterConfiguration {
  readonly members: readonly object[];
  readonly buckets: readonly BucketSettings[];
}

export interface PlannedBucket {
  readonly name: string;
  /** The cluster has it already, and it keeps its settings. */
  readonly exists: boolean;
  /** For a new one. */
  readonly settings: Readonly<Record<string, unknown>>;
  /** What it had in the backup, where that differs from what it has or gets now. */
  readonly had: Readonly<Record<string, string>>;
}

const responsesOf: Readonly<Record<string, number>> = { two: 2, three: 3 };

/** `saved`: the settings in the backup. `name`: in the cluster. */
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

/** There are no more copies than nodes, and a level cannot ask for more answers than there are copies. */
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
