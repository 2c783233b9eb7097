/** Serves a partition's records to a new replica. This is the server side of partition-copy.ts. */

import type { ClusterLayout } from '../../config/cluster-layout.ts';
import { successorOf } from '../../core/bytes.ts';
import { isAwaitingVote } from '../../core/cluster-map/voting-stores.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import { keyRanges } from '../../core/layout/bucket-ranges.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import { Semaphore } from '../../env/async.ts';
import type { RangeEntry, RecordRange } from '../../gen/kindred/peer/v1/peer.ts';
import type { PeerCallHandlers } from '../../peer-link/served-calls.ts';
import type { RecordStore } from '../../storage/stores/record-store.ts';

export interface RangeCallsDependencies {
  readonly layout: Pick<ClusterLayout, 'map' | 'buckets' | 'ownerClassOf' | 'isComing' | 'placementFor'>;
  readonly records: Pick<RecordStore, 'blocksWithin'>;
  /** See `LinearizableRecords.ageOfValue`. */
  readonly ageOfValue: (recordKey: Uint8Array, record: Uint8Array) => number | undefined;
}

export type RangeCalls = Required<Pick<PeerCallHandlers, 'readRange'>>;

/** The typical number of records in one response. */
const recordsPerRange = 256;
const bytesMax = 4 * 1024 * 1024;
/** The limit on concurrent reads. A new replica requests many ranges at once, and reading them all together would delay clients. */
const readsMax = 2;

export function rangeCalls({ layout, records, ageOfValue }: RangeCallsDependencies): RangeCalls {
  const reads = new Semaphore(readsMax);
  /** Whether the node needs this bucket's keys, either because it is gaining them or because it is rebuilding a lost store. */
  const isWanted = (node: NodeId, bucket: string, partition: PartitionId): boolean => {
    const ownerClass = layout.ownerClassOf(bucket);
    if (ownerClass === undefined) return false;
    if (layout.isComing(ownerClass, partition, node)) return true;
    return (
      layout.buckets.get(bucket)?.conflictPolicy === 'linearizable' &&
      isAwaitingVote(layout.map, node) &&
      layout.placementFor(ownerClass).isReplica(partition, node)
    );
  };
  const read = async (
    node: NodeId,
    partition: PartitionId,
    from: Uint8Array,
    limit: number,
  ): Promise<RecordRange> => {
    const entries: RangeEntry[] = [];
    let bytes = 0;
    for (const range of keyRanges(layout.buckets.keys(), (name) => isWanted(node, name, partition), from)) {
      // Read in blocks, because awaiting each record would dominate the cost.
      for await (const blocks of records.blocksWithin([partition], range, recordsPerRange)) {
        for (const [key, stored] of blocks.flatMap((block) => block.entries)) {
          if (bytes >= limit) return { entries, more: true };
          // Skip corrupt records. Anti-entropy repairs them from the other replicas.
          if (stored.kind !== 'found' || !isWanted(node, bucketNameOf(key), partition)) continue;
          entries.push({ key, record: stored.record, ageMs: ageOfValue(key, stored.record) });
          bytes += key.length + stored.record.length;
        }
      }
    }
    return { entries, more: false };
  };
  return {
    readRange: async ({ partition, after, bytesMax: wanted }, { node }) => {
      const limit = Math.min(bytesMax, Math.max(1, wanted));
      // `successorOf` copies the key, which matters because the request's buffer may be reused during the disk read.
      const from = after.length === 0 ? new Uint8Array(0) : successorOf(after);
      const value = await reads.run(() => read(node as NodeId, partition as PartitionId, from, limit));
      return { $case: 'recordRange', value };
    },
  };
}
