/**
 * Counts the records of each bucket in each partition, including the records of buckets that aren't in the cluster map. When a bucket
 * is created, deleted or moved to another tree, the counts tell which partitions are affected without reading the disk.
 */

import type { PartitionId } from '../../core/identity.ts';

/** The number of records of each bucket in one partition. */
export type PartitionCounts = ReadonlyMap<string, number>;

export class RecordCounts {
  readonly #partitions: number;
  readonly #byBucket = new Map<string, Uint32Array>();

  constructor(partitions: number) {
    this.#partitions = partitions;
  }

  of(bucket: string, partition: PartitionId): number {
    return this.#byBucket.get(bucket)?.[partition] ?? 0;
  }

  /** Returns the buckets that have records in the partition. */
  in(partition: PartitionId): PartitionCounts {
    const found = new Map<string, number>();
    for (const [bucket, counts] of this.#byBucket)
      if (counts[partition] !== 0) found.set(bucket, counts[partition] as number);
    return found;
  }

  add(bucket: string, partition: PartitionId, records: number): void {
    let counts = this.#byBucket.get(bucket);
    if (counts === undefined) {
      counts = new Uint32Array(this.#partitions);
      this.#byBucket.set(bucket, counts);
    }
    counts[partition] = (counts[partition] as number) + records;
  }

  /** Replaces all counts of the partition. */
  assign(partition: PartitionId, counts: PartitionCounts): void {
    for (const each of this.#byBucket.values()) each[partition] = 0;
    for (const [bucket, records] of counts) this.add(bucket, partition, records);
  }

  /** Frees the memory of the buckets that have no records and aren't in `inUse`. */
  prune(inUse: ReadonlyMap<string, unknown>): void {
    for (const [bucket, counts] of this.#byBucket)
      if (!inUse.has(bucket) && counts.every((count) => count === 0)) this.#byBucket.delete(bucket);
  }
}
