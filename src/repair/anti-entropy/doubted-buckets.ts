/**
 * Decides whether trees that were made under other buckets are still correct. They are if there is no record of the changed
 * buckets.
 */

import type { PartitionId } from '../../core/identity.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import type { TreeRebuildDependencies } from './tree-rebuild.ts';

/**
 * Whether a partition has any record of these buckets, on the disk or on its way there. This takes one look for each bucket,
 * however many records there are. Rejects with EngineError.
 */
export async function hasRecordsOf(
  { records, changesIn }: Pick<TreeRebuildDependencies, 'records' | 'changesIn'>,
  partition: PartitionId,
  buckets: readonly string[],
): Promise<boolean> {
  const isOfThese = (recordKey: Uint8Array): boolean => isOfBuckets(recordKey, buckets);
  for (const { place } of changesIn(partition)) if (isOfThese(place.recordKey)) return true;
  for (const bucket of buckets) {
    // Record keys begin with the name of their bucket, so the first one after the name alone is the first key of the bucket.
    for await (const [recordKey] of records.entries(partition, new TextEncoder().encode(bucket))) {
      if (isOfThese(recordKey)) return true;
      break;
    }
  }
  return false;
}

export function isOfBuckets(recordKey: Uint8Array, buckets: readonly string[]): boolean {
  return buckets.includes(bucketNameOf(recordKey));
}
