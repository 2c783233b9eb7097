/**
 * Copies the records of partitions that this node will own from their present owners. The copy does not have to be complete,
 * because comparisons follow. It only saves them from finding every key one by one.
 */

import type { NodeId, PartitionId } from '../../core/identity.ts';
import type { Throttle } from '../../core/rate-limit/throttle.ts';
import type { RangeEntry } from '../../gen/kindred/peer/v1/peer.ts';

/** The answer to one `readRange`. `undefined`: the node did not answer, or has another map. */
export type ReadRange = (
  source: NodeId,
  partition: PartitionId,
  after: Uint8Array,
) => Promise<{ readonly entries: readonly RangeEntry[]; readonly more: boolean } | undefined>;

interface Copied {
  store(entries: readonly RangeEntry[]): Promise<void>;
}

export interface PartitionCopyDependencies {
  readonly readRange: ReadRange;
  /** Resolves when this node can take records of the partition. */
  readonly prepare: (partition: PartitionId) => Promise<void>;
  /** Stores the records of a partition that one owner sends, in their order. `store` rejects with EngineError. */
  readonly copiedOf: (partition: PartitionId) => Copied;
  /** Owners of the partition that can be asked, the fastest first. */
  readonly sourcesOf: (partition: PartitionId) => readonly NodeId[];
  readonly throttle: Throttle;
  /** Resolves in a later turn of the event loop, in which so many records may be stored. */
  readonly nextTurn: (records: number) => Promise<void>;
  /** Called between steps. True ends the copying early. */
  readonly isStopped: () => boolean;
}

export interface CopyCounts {
  partitionsDone: number;
  records: number;
  bytes: number;
}

/**
 * Partitions that are copied at the same time. Most have few records, so most of the time goes into waiting for the answers of a
 * distant or busy node.
 */
const workers = 32;
/**
 * Records that all lanes together merge in one turn of the event loop. More would delay clients. The node would take that for
 * load, and slow the copying down to the minimum.
 */
const recordsPerTurn = 128;
/**
 * This many copied records cost as much as one key of a tree that is read. Clusters grow because they are busy, so even the
 * lowest rate of the throttle must not hold up the pace of copy-pace.ts. With this factor that rate is 30,000 records a second.
 */
const recordsPerToken = 3;
const nothing = new Uint8Array(0);

/**
 * Copies the partitions, and removes those that are done from `missing`, so that it can continue after a failure. `counts` is
 * updated meanwhile. Returns whether all are done. Rejects with EngineError.
 */
export async function copyPartitions(
  dependencies: PartitionCopyDependencies,
  missing: Set<PartitionId>,
  counts: CopyCounts,
): Promise<boolean> {
  const waiting = [...missing];
  const inTurns = turnsOf(dependencies);
  const copiedOf = (partition: PartitionId): Copied => inTurns(dependencies.copiedOf(partition));
  const worker = async (): Promise<void> => {
    for (;;) {
      const partition = waiting.shift();
      if (partition === undefined || dependencies.isStopped()) return;
      await dependencies.prepare(partition);
      if (!(await copyPartition({ ...dependencies, copiedOf }, partition, counts))) continue;
      missing.delete(partition);
      counts.partitionsDone++;
    }
  };
  const ended = await Promise.allSettled(Array.from({ length: workers }, worker));
  for (const end of ended) if (end.status === 'rejected') throw end.reason;
  return missing.size === 0;
}

async function copyPartition(
  { readRange, copiedOf, sourcesOf, throttle, isStopped }: PartitionCopyDependencies,
  partition: PartitionId,
  counts: CopyCounts,
): Promise<boolean> {
  for (const source of sourcesOf(partition)) {
    const copied = copiedOf(partition);
    let after: Uint8Array = nothing;
    for (;;) {
      const range = await readRange(source, partition, after);
      if (isStopped()) return false;
      // Another owner begins at the start, because it may hold what this one lacks.
      if (range === undefined) break;
      const { entries, more } = range;
      let bytes = 0;
      for (const { key, record } of entries) bytes += key.length + record.length;
      await copied.store(entries);
      if (isStopped()) return false;
      counts.records += entries.length;
      counts.bytes += bytes;
      await throttle.take(entries.length / recordsPerToken, bytes);
      if (!more) return true;
      after = entries.at(-1)?.key ?? after;
    }
  }
  return false;
}

/** Lets all lanes together store a few records in each turn of the event loop. */
function turnsOf({ nextTurn, isStopped }: PartitionCopyDependencies): (copied: Copied) => Copied {
  let room = 0;
  let turn: Promise<void> | undefined;
  const newTurn = (): Promise<void> => {
    turn ??= nextTurn(recordsPerTurn).then(() => {
      room = recordsPerTurn;
      turn = undefined;
    });
    return turn;
  };
  return (copied) => ({
    async store(entries) {
      for (let from = 0; from < entries.length; ) {
        while (room === 0 && !isStopped()) await newTurn();
        // The records may have waited for long, and belong to a bucket that is gone.
        if (isStopped()) return;
        const until = Math.min(entries.length, from + room);
        room -= until - from;
        await copied.store(entries.slice(from, until));
        from = until;
      }
    },
  });
}
