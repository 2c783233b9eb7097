/** Validates bucket settings, which use the same names and values as the configuration file. */

import { parse } from 'yaml';
import { asWritten, settingsOf } from '../config/config.ts';
import { ConfigError } from '../config/config-error.ts';
import { parseConfig } from '../config/parse-config.ts';
import {
  type ClusterMap,
  hasRegions,
  type MapMember,
  membersOf,
  targetOf,
} from '../core/cluster-map/cluster-map.ts';
import { machineEntries } from '../core/cluster-map/shards.ts';
import { invalid, notUpgraded, OperationError, tooLarge } from '../core/failure.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { machineCount } from '../core/layout/machines.ts';
import { parseRegionCopies } from '../core/layout/regions.ts';
import { checkBucketName } from '../key-value/named-key.ts';
import { type BucketSettings, copiesProblem } from '../reconfiguration/core/change-bucket.ts';
import { firstRegionOf } from '../reconfiguration/core/region-copies.ts';

type Settings = Readonly<Record<string, string>>;
/** Settings in the form that a configuration file uses. */
type Written = Readonly<Record<string, unknown>>;

/** Settings that cannot change after a bucket is created. */
const fixed = ['name', 'conflict_policy'];
/** Parsing YAML takes hundreds of times the memory of its text. All the settings of a bucket need a small part of this. */
const charactersMax = 16 * 1024;

/** The node's size limits. They restrict bucket settings, because a higher replication factor allows larger records. */
export interface MessageSizeLimits {
  readonly frameBytesMax: number;
  readonly recordBytesMax: number;
}

/** Returns a bucket with all defaults filled in. Throws OperationError. */
export function newBucket(
  map: ClusterMap,
  name: string,
  settings: Settings,
  sizeLimits: MessageSizeLimits,
): Bucket {
  checkBucketName(name, 'name');
  if ('name' in settings)
    throw invalid('settings', 'must not contain "name"; use the request\'s name field instead');
  const read = readSettings(settings);
  if (!hasRegions(map)) return checkedBucket(map, { name, ...read }, sizeLimits);
  const given = Object.fromEntries(
    Object.entries(read).filter(([, value]) => value !== undefined && value !== null),
  );
  return checkedInRegions(membersOf(map), { name, ...inherited(map, given), ...given }, sizeLimits);
}

/** Throws OperationError if a member may run a release that can't read a history. */
export function requireHistorySupport({ history, historyMs }: BucketSettings, isUpgraded: boolean): void {
  if (!isUpgraded && (history ?? historyMs) !== undefined) throw notUpgraded('a history');
}

/** Returns the defaults for a new bucket in a cluster with regions. */
function inherited(map: ClusterMap, given: Written): Written {
  const { copies = {}, readLevel, writeLevel } = defaultBucketOf(map);
  const first = firstRegionOf(map);
  // If only the replication factor is set, keep all copies in the first region. A program that doesn't know
  // about regions must not send data to another region by accident.
  if (!('copies' in given) && 'replication' in given) return { copies: { [first]: given['replication'] } };
  const own = 'copies' in given ? {} : { copies };
  if (given['conflict_policy'] === 'linearizable') {
    const regions = Object.entries((given['copies'] ?? copies) as object).filter(([, count]) => count > 0);
    const leadsInFirst = regions.length > 1 && regions.some(([region]) => region === first);
    return { ...own, ...(leadsInFirst && { leader_region: first }) };
  }
  // Inherit the default bucket's level only if it is LOCAL_QUORUM or EACH_QUORUM. These levels express how
  // the operator wants quorums to work across regions. Weaker levels are never inherited.
  const levels = Object.entries({ read_level: readLevel, write_level: writeLevel });
  return { ...own, ...Object.fromEntries(levels.filter(([, level]) => level.endsWith('-quorum'))) };
}

function defaultBucketOf(map: ClusterMap): Bucket {
  return targetOf(map).buckets.find(({ name }) => name === 'default') as Bucket;
}

/** Returns only the settings named in the request, so that concurrent changes to other settings survive. Throws OperationError. */
export function newSettings(
  map: ClusterMap,
  bucket: Bucket,
  settings: Settings,
  sizeLimits: MessageSizeLimits,
): BucketSettings {
  const kept = Object.keys(settings).find((field) => fixed.includes(field));
  if (kept !== undefined) throw invalid('settings', `${kept} cannot be changed; create a new bucket instead`);
  if (hasRegions(map)) return settingsInRegions(map, bucket, readSettings(settings), sizeLimits);
  const written = asWritten(settingsOf(bucket)) as Written;
  const { replication: copies = map.replication, ...read } = readSettings(settings);
  // Most settings apply immediately, but a new replication factor applies only after the keys have been copied. The other settings
  // must therefore be valid with both the old and the new factor.
  const rest = namedIn(read, checkedBucket(map, { ...written, ...read }, sizeLimits));
  if (!('replication' in settings)) return rest;
  const { replication } = checkedBucket(map, { ...written, ...read, replication: copies }, sizeLimits);
  return { ...rest, replication };
}

function settingsInRegions(
  map: ClusterMap,
  bucket: Bucket,
  read: Written,
  sizeLimits: MessageSizeLimits,
): BucketSettings {
  const { replication, copies, leader_region: leader, ...others } = read;
  const checked = (base: Bucket, placement: Written): Bucket => {
    const written = { ...(asWritten(settingsOf(base)) as Written), ...others, ...placement };
    return checkedInRegions(membersOf(map), written, sizeLimits);
  };
  // As in `newSettings`, the other settings must be valid with both the old and the new number of copies.
  const rest = namedIn(others, checked(bucket, {}));
  const target = targetOf(map).buckets.find(({ name }) => name === bucket.name) ?? bucket;
  const usual = defaultBucketOf(map).copies;
  const wanted =
    'copies' in read
      ? (copies ?? usual)
      : 'replication' in read
        ? scaledCopies(target, replication, usual)
        : target.copies;
  const placed = checked(target, { replication, copies: wanted, leader_region: leader });
  return {
    ...rest,
    ...(('copies' in read || 'replication' in read) && { copies: placed.copies }),
    ...('leader_region' in read && { leaderRegion: placed.leaderRegion }),
  };
}

/**
 * Returns a bucket's copies after its replication factor is set or reset. The bucket's regions never change,
 * because the caller may not know about them.
 */
function scaledCopies({ copies = {} }: Bucket, replication: unknown, usual: Bucket['copies']): Written {
  const regions = Object.keys(copies);
  if (replication !== undefined && regions.length > 1) return copies;
  return Object.fromEntries(
    regions.map((region) => [region, replication ?? usual?.[region] ?? copies[region]]),
  );
}

/** Returns only those settings of the bucket whose names appear in `read`. */
function namedIn(read: Written, bucket: Bucket): BucketSettings {
  const isNamed = (field: string): boolean => field.replace(/[A-Z]/g, '_$&').toLowerCase() in read;
  return Object.fromEntries(Object.entries(bucket).filter(([field]) => isNamed(field)));
}

/** Parses the values as YAML without aliases, which could form a cycle. An empty value selects the default. */
function readSettings(settings: Settings): Written {
  let characters = 0;
  for (const name in settings) characters += name.length + (settings[name] as string).length;
  if (characters > charactersMax) throw tooLarge('settings', characters, charactersMax, 'characters');
  const read = Object.entries(settings).map(([field, text]) => {
    try {
      if (text === '') return [field, undefined];
      return [field, (field === 'copies' && parseRegionCopies(text)) || parse(text, { maxAliasCount: 0 })];
    } catch {
      throw invalid('settings', `the value of ${field} is not valid YAML: ${text}`);
    }
  });
  return Object.fromEntries(read);
}

/** Validates a bucket against the cluster, using the same rules as for a configuration file. */
function checkedBucket(map: ClusterMap, written: Written, sizeLimits: MessageSizeLimits): Bucket {
  const { members } = targetOf(map);
  const others = map.present.buckets.filter(({ name }) => name !== written['name']);
  const copies = Number(written['replication'] ?? map.replication);
  const problem = Number.isInteger(copies) ? copiesProblem(copies, machineCount(members)) : undefined;
  if (problem !== undefined) throw new OperationError({ kind: 'change-rejected', cause: 'state', problem });
  // The config parser requires `cluster.replication` to be at least as high as every bucket's replication factor.
  const greatest = Math.max(map.replication, ...others.map(({ replication }) => replication), copies || 1);
  return parsedBucket(members, greatest, { replication: map.replication, ...written }, sizeLimits);
}

function checkedInRegions(
  members: readonly MapMember[],
  written: Written,
  sizeLimits: MessageSizeLimits,
): Bucket {
  // During a change, a leaving member may have the same address as its replacement, which the parser would reject.
  const apart = members.map((member, index) => ({ ...member, host: `member-${index}` }));
  return settingsOf(parsedBucket(apart, 1, written, sizeLimits));
}

function parsedBucket(
  members: readonly MapMember[],
  replication: number,
  written: Written,
  { frameBytesMax, recordBytesMax }: MessageSizeLimits,
): Bucket {
  const flags = [
    {
      path: 'members',
      value: asWritten(machineEntries(members).map(({ ringName: _, ...member }) => member)),
    },
    { path: 'node', value: members[0]?.id },
    { path: 'cluster.replication', value: replication },
    { path: 'limits.record_bytes_max', value: recordBytesMax },
    { path: 'peers.frame_bytes_max', value: frameBytesMax },
    { path: 'buckets', value: [written] },
  ];
  try {
    const { config } = parseConfig({ flags: flags.map((flag) => ({ ...flag, name: 'cluster' })) });
    return config.buckets.find(({ name }) => name === written['name']) as Bucket;
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    const problems = error.problems.map((problem) => problem.replace(/^cluster: buckets\[0\]\.?/, ''));
    throw invalid('settings', problems.join('; '));
  }
}
