/** Checks that the live cluster can be rewound, before anything is written. */

import { lacksCapability } from '../../core/capabilities.ts';
import {
  type Bucket,
  BucketServiceDefinition,
  ConflictPolicy,
  conflictPolicyToJSON,
} from '../../gen/kindred/v1/bucket.ts';
import { type Topology, TopologyServiceDefinition } from '../../gen/kindred/v1/topology.ts';
import type { ClusterClient } from '../../toolkit/client/client.ts';
import { CallFailure } from '../../toolkit/client/failure.ts';
import { UsageError } from '../../toolkit/output/terminal.ts';
import type { BucketSettings } from '../backup-folder.ts';

/** `restoreCommand` is suggested if the bucket is gone. Throws CallFailure and UsageError. */
export async function liveBucket(
  client: ClusterClient,
  saved: BucketSettings,
  restoreCommand: string,
): Promise<{ readonly bucket: Bucket; readonly membersMax: number | undefined; readonly cluster: string }> {
  const { name } = saved;
  const response = await client.query(BucketServiceDefinition, 'getBucket', { name }).catch((cause) => {
    if (!(cause instanceof CallFailure) || cause.reason !== 'BUCKET_UNKNOWN') throw cause;
    throw new UsageError(`the cluster has no bucket ${name}. To bring it back: ${restoreCommand}`, { cause });
  });
  const bucket = response.bucket as Bucket;
  const policy = conflictPolicyToJSON(bucket.conflictPolicy)
    .replace('CONFLICT_POLICY_', '')
    .replaceAll('_', '-')
    .toLowerCase();
  const savedPolicy = saved['conflict_policy'] ?? policy;
  if (savedPolicy !== policy)
    throw new UsageError(
      `bucket ${name} has the conflict policy ${policy}, but had ${savedPolicy} in the backup. To restore it under another name: ${restoreCommand} --into NAME`,
    );
  const { topology } = await client.query(TopologyServiceDefinition, 'getTopology', { includeTokens: false });
  const { nodes, clusterId } = topology as Topology;
  requireReleases(bucket, nodes);
  return { bucket, membersMax: response.maxMembers, cluster: clusterId };
}

/**
 * Release 0.4.0 ignores `keeps_later` and `never` in a put. It would overwrite racing writes, and let permanent values expire. Later
 * releases reject such a put themselves if a member's release is in doubt.
 */
function requireReleases(
  { name, conflictPolicy, defaultTtl }: Pick<Bucket, 'name' | 'conflictPolicy' | 'defaultTtl'>,
  nodes: readonly { readonly id: string; readonly version: string }[],
): void {
  const isLastWriteWins = conflictPolicy === ConflictPolicy.CONFLICT_POLICY_LAST_WRITE_WINS;
  const older = nodes.filter(({ version }) => lacksCapability(version, 'currentWriteRules'));
  if (older.length === 0 || (!isLastWriteWins && defaultTtl === undefined)) return;
  const list = older.map(({ id, version }) => `${id} (${version})`).join(', ');
  throw new UsageError(
    `bucket ${name} ${isLastWriteWins ? 'is last-write-wins' : 'has a default TTL'}, so a rewind requires release 0.5.0 or later on every node. Upgrade ${list}`,
  );
}
