/** Spares a read of a small bucket the seek in each of the partitions that have none of its records. */

import type { PartitionId } from '../core/identity.ts';
import type { RecordRange } from '../core/layout/key-range.ts';
import { bucketNameOf } from '../core/layout/record-key.ts';
import type { ReplicaTrees } from '../repair/anti-entropy/replica-trees.ts';
import type { RecordStore, StoredBlock } from '../storage/stores/record-store.ts';

export type BlockReader = Pick<RecordStore, 'blocksWithin'>;

/** The ranges must be within one bucket. */
export function occupiedBlocks(records: BlockReader, trees: Pick<ReplicaTrees, 'mayHave'>): BlockReader {
  return {
    async *blocksWithin(
      partitions: readonly PartitionId[],
      range: RecordRange,
      expected: number,
    ): AsyncIterable<readonly StoredBlock[]> {
      const bucket = bucketNameOf(range.from);
      const indexes = [...partitions.keys()].filter((at) =>
        trees.mayHave(partitions[at] as PartitionId, bucket),
      );
      if (indexes.length === 0) return;
      const occupied = indexes.map((at) => partitions[at] as PartitionId);
      for await (const blocks of records.blocksWithin(occupied, range, expected))
        yield blocks.map(({ at, entries }) => ({ at: indexes[at] as number, entries }));
    },
  };
}
