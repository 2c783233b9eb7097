/**
 * Finds out whether a bucket has ever had a transaction. A transaction commits in one of the bucket's status records before any of
 * its writes become visible, and status records are never deleted.
 */

import { OperationError } from '../core/failure.ts';
import { statusKeyRange } from '../core/linearizable/status-key.ts';
import { type ScanBucket, scanStart } from '../scan/range-scan.ts';
import type { ReplicaMerge } from '../scan/replica-choice.ts';

/** Resolves with `undefined` if a partition is unavailable or the call is canceled. */
export async function hasHadTransactions(
  scanBucket: ScanBucket,
  bucket: string,
  call: { readonly cancelled: boolean },
  replicas?: ReplicaMerge,
): Promise<boolean | undefined> {
  let isFound = false;
  const batches = scanBucket(
    bucket,
    { kind: 'level', level: 'linearizable' },
    {
      range: statusKeyRange(bucket),
      from: scanStart,
      byPartition: true,
      records: false,
      withDeleted: false,
      // A status record is the first key of its group, so the scan can skip the keys of clients that use the same groups.
      groups: true,
      replicas,
      read: async () => undefined,
      onStatusRecords: () => {
        isFound = true;
      },
    },
  );
  try {
    for await (const _ of batches) {
      if (isFound) return true;
      if (call.cancelled) return undefined;
    }
  } catch (error) {
    // The export is complete, so an unavailable partition must not fail it.
    if (error instanceof OperationError) return undefined;
    throw error;
  }
  return isFound;
}
