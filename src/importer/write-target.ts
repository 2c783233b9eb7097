/** Looks up the target bucket, and decides how an import writes to it. */

import type { ClusterClient } from '../cli/client/client.ts';
import { loadHash64 } from '../env/xxhash.ts';
import { BucketServiceDefinition, ConflictPolicy } from '../gen/kindred/v1/bucket.ts';
import { TopologyServiceDefinition } from '../gen/kindred/v1/topology.ts';
import { BlindWrite } from '../gen/kindred/v1/types.ts';
import type { WriteTarget } from './bulk-writer.ts';

export interface TargetOptions {
  readonly bucket: string;
  /** How to handle a key that already has a value. Defaults to the bucket's `blind_write` setting. */
  readonly existing: 'overwrite' | 'keep' | undefined;
  readonly ttlMs: number | undefined;
}

/** Throws CallFailure. */
export async function writeTarget(
  client: ClusterClient,
  { bucket: name, existing, ttlMs }: TargetOptions,
): Promise<WriteTarget & { readonly valueBytesMax: number }> {
  const [{ bucket }, { topology }] = await client.read(
    async (node) =>
      [
        await node.call(BucketServiceDefinition, 'getBucket', { name }),
        await node.call(TopologyServiceDefinition, 'getTopology', { includeTokens: false }),
      ] as const,
  );
  if (bucket === undefined || topology === undefined) throw new Error('the node sent an empty response');
  const chosen = { overwrite: BlindWrite.BLIND_WRITE_OVERWRITE, keep: BlindWrite.BLIND_WRITE_REJECT };
  const blind = existing === undefined ? bucket.defaultBlindWrite : chosen[existing];
  // Request IDs increase the nodes' CPU time by about a sixth, so omit them when it is safe to. An overwrite needs no ID if the
  // same replica coordinates every attempt. The writer reads the key before it retries, and on that replica the read is guaranteed
  // to see the first attempt.
  const hasOneCoordinator = client.endpoints.length === 1 && topology.nodes.length <= bucket.replication;
  const hasRequestIds =
    !hasOneCoordinator ||
    blind !== BlindWrite.BLIND_WRITE_OVERWRITE ||
    bucket.conflictPolicy === ConflictPolicy.CONFLICT_POLICY_LINEARIZABLE;
  return {
    bucket: name,
    blind,
    ttlMs,
    hasRequestIds,
    hash: await loadHash64(),
    mapVersion: topology.epoch,
    valueBytesMax: bucket.maxValueBytes,
  };
}
