/** Combines the records that an export has listed, without the quorum or the leader that a read would need. */

import { successorOf } from '../core/bytes.ts';
import { mergeRecords } from '../core/causality/record.ts';
import { decodeRecord, encodeRecord } from '../core/causality/record-codec.ts';
import { mayHaveReplacedDuplicate } from '../core/causality/request-memory.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { partitionOf, tokenOf } from '../core/layout/token.ts';
import type { LinearizableRecord } from '../core/linearizable/linearizable-record.ts';
import { decodeLinearizableRecord } from '../core/linearizable/linearizable-record-codec.ts';
import { crc32 } from '../env/crc32.ts';
import { hash64 } from '../env/xxhash.ts';
import { checkLease, withLeaseExpiry } from '../linearizable/core/lease.ts';
import type { ScanDependencies } from '../scan/api/scan-stream.ts';
import { scanStart } from '../scan/range-scan.ts';
import type { ReplicaMerge } from '../scan/replica-choice.ts';

/** The newest version of a linearizable key may be uncommitted, so only an incomplete export may use the result for such a bucket. */
export function replicaMerge({ conflictPolicy }: Bucket, allowsIncomplete: boolean): ReplicaMerge {
  const stampOf = (bytes: Uint8Array): number => decodeLinearizableRecord(bytes, crc32).stamp;
  return {
    allowsIncomplete,
    merge(records) {
      if (conflictPolicy === 'linearizable')
        return records.reduce((a, b) => (stampOf(b) > stampOf(a) ? b : a));
      const decoded = records.map((bytes) => decodeRecord(bytes, crc32));
      const merged = decoded.reduce((a, b) => mergeRecords(a, b, conflictPolicy));
      return mayHaveReplacedDuplicate(merged) && !allowsIncomplete ? undefined : encodeRecord(merged, crc32);
    },
  };
}

/** Gives an attached key the expiration time of its lease. Returns `undefined` if no available replica has that lease. */
export async function withAvailableLease(
  { scanBucket, partitions }: ScanDependencies,
  bucket: Bucket,
  record: LinearizableRecord,
): Promise<LinearizableRecord | undefined> {
  const { lease } = record;
  if (lease === undefined) return record;
  const batches = scanBucket(
    bucket.name,
    { kind: 'level', level: 'linearizable' },
    {
      range: { from: lease.recordKey, to: successorOf(lease.recordKey) },
      partition: partitionOf(tokenOf(hash64, lease.recordKey), partitions),
      from: scanStart,
      byPartition: true,
      records: true,
      withDeleted: true,
      replicas: replicaMerge(bucket, true),
      read: async () => undefined,
    },
  );
  for await (const { found } of batches) {
    if (found[0]?.kind !== 'held') continue;
    const checkedLease = checkLease(lease, decodeLinearizableRecord(found[0].record as Uint8Array, crc32));
    return checkedLease.isAlive ? withLeaseExpiry(record, { checkedLease }) : undefined;
  }
  return undefined;
}
