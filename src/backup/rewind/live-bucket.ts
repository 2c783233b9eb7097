/** Checks that the live cluster can be rewound, before anything is written. */

import { type Bucket, BucketServiceDefinition, conflictPolicyToJSON } from '../../gen/kindred/v1/bucket.ts';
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
  return { bucket, membersMax: response.maxMembers, cluster: (topology as Topology).clusterId };
}
