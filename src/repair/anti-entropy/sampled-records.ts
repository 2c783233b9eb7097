import type { ClusterLayout } from '../../config/cluster-layout.ts';
import type { PartitionId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { stableClassOf } from '../../core/layout/owner-class.ts';
import type { RecordStore, StoredRead } from '../../storage/stores/record-store.ts';
import type { TombstonePolicy } from '../tombstones/tombstone-policy.ts';

/** Returns the local records that a divergence measurement samples. Implements `SampledStore` in admin/divergence.ts. */
export function sampledRecords(
  layout: Pick<ClusterLayout, 'self' | 'buckets' | 'bucketOf' | 'placementFor'>,
  records: Pick<RecordStore, 'entries'>,
  tombstones: Pick<TombstonePolicy, 'isAged'>,
): Pick<RecordStore, 'entries'> & {
  partitions(bucket: Bucket | undefined): readonly PartitionId[];
  bucketOf(recordKey: Uint8Array, read: StoredRead): Bucket | undefined;
} {
  const owned = (bucket: Bucket): readonly PartitionId[] =>
    layout.placementFor(stableClassOf(bucket)).ownedPartitions(layout.self.id);
  return {
    partitions: (bucket) =>
      bucket === undefined ? [...new Set([...layout.buckets.values()].flatMap(owned))] : owned(bucket),
    entries: (partition) => records.entries(partition),
    bucketOf: (recordKey, read) => {
      if (read.kind === 'absent') return undefined;
      if (read.kind === 'found' && tombstones.isAged(recordKey, read.record)) return undefined;
      return layout.bucketOf(recordKey);
    },
  };
}
