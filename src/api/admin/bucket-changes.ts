/** Validates bucket settings, which use the same names and values as the configuration file. */

import { parse } from 'yaml';
import { asWritten } from '../../config/config.ts';
import { ConfigError } from '../../config/config-error.ts';
import { parseConfig } from '../../config/parse-config.ts';
import { type BucketSettings, copiesProblem } from '../../core/cluster-map/change-bucket.ts';
import type { ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import { invalid, OperationError } from '../../core/coordinator/failure.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { checkBucketName } from '../key-value/named-key.ts';

type Settings = Readonly<Record<string, string>>;

/** Settings that cannot change after a bucket is created. */
const fixed = ['name', 'conflict_policy'];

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
  return checkedBucket(map, { name, ...readSettings(settings) }, sizeLimits);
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
  const written = asWritten(bucket) as Readonly<Record<string, unknown>>;
  const { replication: copies = map.replication, ...read } = readSettings(settings);
  // Most settings apply immediately, but a new replication factor applies only after the keys have been copied. The other settings
  // must therefore be valid with both the old and the new factor.
  const changed = checkedBucket(map, { ...written, ...read }, sizeLimits);
  const isNamed = (field: string): boolean => field.replace(/[A-Z]/g, '_$&').toLowerCase() in read;
  const rest: BucketSettings = Object.fromEntries(
    Object.entries(changed).filter(([field]) => isNamed(field)),
  );
  if (!('replication' in settings)) return rest;
  const { replication } = checkedBucket(map, { ...written, ...read, replication: copies }, sizeLimits);
  return { ...rest, replication };
}

/** Parses the values as YAML. An empty value selects the default. */
function readSettings(settings: Settings): Readonly<Record<string, unknown>> {
  const read = Object.entries(settings).map(([field, text]) => {
    try {
      return [field, text === '' ? undefined : parse(text)];
    } catch {
      throw invalid('settings', `the value of ${field} is not valid YAML: ${text}`);
    }
  });
  return Object.fromEntries(read);
}

/** Validates a bucket against the cluster, using the same rules as for a configuration file. */
function checkedBucket(
  map: ClusterMap,
  written: Readonly<Record<string, unknown>>,
  { frameBytesMax, recordBytesMax }: MessageSizeLimits,
): Bucket {
  const { present, change } = map;
  const { members } = change === undefined || change.step === 'tidy' ? present : change.other;
  const others = present.buckets.filter(({ name }) => name !== written['name']);
  const copies = Number(written['replication'] ?? map.replication);
  const problem = Number.isInteger(copies) ? copiesProblem(copies, members.length) : undefined;
  if (problem !== undefined) throw new OperationError({ kind: 'change-refused', cause: 'state', problem });
  // The config parser requires `cluster.replication` to be at least as high as every bucket's replication factor.
  const greatest = Math.max(map.replication, ...others.map(({ replication }) => replication), copies || 1);
  const flags = [
    { path: 'members', value: asWritten(members.map(({ ringName: _, ...member }) => member)) },
    { path: 'node', value: members[0]?.id },
    { path: 'cluster.replication', value: greatest },
    { path: 'limits.record_bytes_max', value: recordBytesMax },
    { path: 'peers.frame_bytes_max', value: frameBytesMax },
    { path: 'buckets', value: [{ replication: map.replication, ...written }] },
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
