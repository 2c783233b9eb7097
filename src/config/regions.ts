/** Completes and validates the settings for regions (core/layout/regions.ts). */

import type { Bucket } from '../core/layout/bucket.ts';
import { copiesMax } from '../core/layout/owner-class.ts';
import { withFirstClasses } from '../core/layout/region-classes.ts';
import { regionsOf, replicationOf, undersizedRegion } from '../core/layout/regions.ts';
import type { Config } from './config.ts';
import type { Path, Problem } from './problem.ts';
import type { RawConfig } from './settings.ts';

/**
 * Fills in each bucket's `copies` and owner class. If a bucket doesn't set `copies`, all its replicas go to
 * `firstRegion`.
 */
export function bucketsInRegions(
  buckets: readonly Bucket[],
  firstRegion: string | undefined,
): readonly Bucket[] {
  if (firstRegion === undefined) return buckets;
  return withFirstClasses(
    buckets.map((bucket) => ({
      ...bucket,
      ...replicationOf(bucket.copies ?? { [firstRegion]: bucket.replication }),
    })),
  );
}

export function checkRegions({ members, buckets }: Config, raw: RawConfig, problems: Problem[]): void {
  const regions = regionsOf(members);
  const without = raw.members.findIndex(({ region }) => region === undefined);
  if (regions.length > 0 && without >= 0) {
    const message = `is missing, but other members have one (${regions.join(', ')}): give every member a region, or none`;
    problems.push({ paths: [['members', without, 'region']], message });
    return;
  }
  for (const bucket of buckets) {
    const index = raw.buckets.findIndex(({ name }) => name === bucket.name);
    const written = raw.buckets[index];
    const report = (field: string, message: string): void => {
      const path: Path = written === undefined ? ['cluster', field] : ['buckets', index, field];
      problems.push({ paths: [path], message });
    };
    const { copies, replication, leaderRegion } = bucket;
    if (copies !== undefined && regions.length === 0) {
      report(
        'copies',
        'is set, but the members have no regions: give every member a region, or use replication',
      );
    } else if (replication < 1 || replication > copiesMax) {
      report('copies', `add up to ${replication}, but a bucket must have 1 to ${copiesMax} copies`);
    } else if ((written?.replication ?? replication) !== replication) {
      report(
        'replication',
        `is ${written?.replication}, but copies add up to ${replication}: remove replication`,
      );
    } else if (copies !== undefined) {
      const small = undersizedRegion(copies, members);
      if (small === undefined) checkLeaderRegion(bucket, report);
      else if (small.members === 0)
        report('copies', `names the region ${small.region}, but the regions are ${regions.join(', ')}`);
      else {
        report(
          written?.copies === undefined ? 'replication' : 'copies',
          `puts ${small.copies} copies in ${small.region}, which has only ${small.members} of the members: add members or use fewer copies`,
        );
      }
    } else if (leaderRegion !== undefined) {
      report('leader_region', 'is set, but the members have no regions: remove this setting');
    }
  }
}

function checkLeaderRegion(
  { leaderRegion, conflictPolicy, copies = {} }: Bucket,
  report: (field: string, message: string) => void,
): void {
  if (leaderRegion === undefined) return;
  if (conflictPolicy !== 'linearizable') {
    report('leader_region', 'is set, but only linearizable buckets have leaders: remove this setting');
  } else if (!Object.hasOwn(copies, leaderRegion)) {
    const choices = Object.keys(copies).join(', ');
    report('leader_region', `is ${leaderRegion}, where the bucket has no copies: choose one of ${choices}`);
  }
}

/** Warns about each region that has too few zones for its copies. */
export function regionWarnings({ members, buckets }: Config): readonly string[] {
  return regionsOf(members).flatMap((region) => {
    const zones = new Set(members.filter((member) => member.region === region).map(({ zone }) => zone)).size;
    const crowded = buckets.find(({ copies }) => (copies?.[region] ?? 0) > zones);
    if (crowded === undefined) return [];
    return `the members of ${region} are in ${zones} zone${zones === 1 ? '' : 's'} and bucket ${crowded.name} has ${crowded.copies?.[region]} copies there: replicas of a key will share a zone`;
  });
}
