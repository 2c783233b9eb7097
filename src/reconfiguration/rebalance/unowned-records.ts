/** Records that this node no longer owns. They were handed over, and are dropped before a change ends. */

import type { PartitionId } from '../../core/identity.ts';

export interface UnownedRecordsDependencies {
  /** Where there may be such records. */
  readonly partitions: readonly PartitionId[];
  /** For each bucket: see `ClusterLayout.classes`. */
  readonly classes: ReadonlyMap<string, { readonly replication: number }>;
  /** Whether this node owns the keys of a partition in buckets with this replication. */
  readonly owns: (replication: number, partition: PartitionId) => boolean;
  /**
   * Removes everything that a partition holds of these buckets, which have these replications. `undefined`: of all buckets,
   * because one range costs less than several. Rejects with EngineError.
   */
  readonly clear: (
    partition: PartitionId,
    replications: readonly number[],
    buckets: readonly string[] | undefined,
  ) => Promise<void>;
}

/** Partitions that are emptied at the same time, because each has to wait for the disk. */
const workers = 16;

/**
 * Drops the records. Those of deleted buckets are left to dropped-buckets.ts, unless the node owns nothing of their partition.
 * Rejects with EngineError.
 */
export async function dropUnownedRecords(
  { partitions, classes, owns, clear }: UnownedRecordsDependencies,
  isStopped: () => boolean,
): Promise<void> {
  const replications = [...new Set([...classes.values()].map(({ replication }) => replication))];
  const waiting = partitions.values();
  const worker = async (): Promise<void> => {
    for (const partition of waiting) {
      if (isStopped()) return;
      const foreign = replications.filter((replication) => !owns(replication, partition));
      if (foreign.length === 0) continue;
      const names = [...classes].flatMap(([name, { replication }]) =>
        foreign.includes(replication) ? name : [],
      );
      await clear(partition, foreign, foreign.length === replications.length ? undefined : names);
    }
  };
  const ended = await Promise.allSettled(Array.from({ length: workers }, worker));
  for (const end of ended) if (end.status === 'rejected') throw end.reason;
}
