/**
 * The one place where readers learn that a journal entry may be newer than this store's records. Records leave a store in three ways,
 * and everything else is built on those:
 *
 * - One key at a time, for gets, transactions, leaders, rewinds and watch events. The acceptor abstains.
 * - In pages, for scans, exports, backups and the start of a watch. The page waits.
 * - In an anti-entropy exchange, for repairs, membership changes and rebuilds. The exchange waits.
 */

import type { NodeContext } from '../context/node-context.ts';
import type { ClusterMap } from '../core/cluster-map/cluster-map.ts';
import { quorumOf } from '../core/consistency-level.ts';
import type { NodeId, PartitionId } from '../core/identity.ts';
import { isInRange, type RecordRange } from '../core/layout/key-range.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import { abstains, entryGroups } from '../core/linearizable/journal-rules.ts';
import type { HeldEntry, JournalStore } from '../storage/stores/journal-store.ts';

interface ReadPartitions {
  readonly ownerClass: OwnerClass;
  readonly partitions: readonly PartitionId[];
  readonly range?: RecordRange | undefined;
}

/** This is long enough to replace a dead leader and recover its entries. */
const waitMsMax = 3_000;

/** Returns the entries that keep the acceptor from showing a key. See `abstains`. */
export function entriesHiding(
  journal: Pick<JournalStore, 'listingsOf'>,
  recordKey: Uint8Array,
  stored: number,
  round: number,
): readonly HeldEntry[] | undefined {
  let hiding: HeldEntry[] | undefined;
  for (const listing of journal.listingsOf(recordKey))
    if (abstains(listing, stored, round)) hiding = [...(hiding ?? []), listing.entry];
  return hiding;
}

export class UnfinishedEntries {
  readonly #journal: JournalStore;
  readonly #layout: NodeContext['layout'];

  constructor({ store, layout }: Pick<NodeContext, 'store' | 'layout'>) {
    this.#journal = store.journal;
    this.#layout = layout;
  }

  /** Returns the partitions whose Merkle roots may not reflect a committed transaction, possibly with repetitions. */
  partitionsOf(ownerClass: OwnerClass): readonly PartitionId[] {
    return this.#journal.all.flatMap(({ writes }) =>
      writes.filter((write) => write.ownerClass === ownerClass).map(({ partition }) => partition),
    );
  }

  /** Waits for the current entries. Returns `undefined` if there are none, and resolves with false if they stay unfinished. */
  beforePage(read: ReadPartitions): Promise<boolean> | undefined {
    return this.#wait(this.#within(read));
  }

  /**
   * Like `beforePage`, but skips an entry unless a majority of its replicas satisfies `isAwaited` and still has its stores. After a
   * majority is lost, the entry can be recovered only once exchanges have given new stores their votes.
   */
  beforeExchange(read: ReadPartitions, isAwaited: (node: NodeId) => boolean): Promise<boolean> | undefined {
    const counts = (node: NodeId): boolean => isAwaited(node) && !hasLostStore(this.#layout.map, node);
    const hasMajority = (nodes: readonly NodeId[]): boolean =>
      nodes.filter(counts).length >= quorumOf(nodes.length);
    const { serving } = this.#layout;
    const waiting = this.#wait(
      this.#within(read).filter((entry) => hasMajority(this.replicasOf(entry)[0] ?? [])),
    );
    return waiting?.then((isFinished) => isFinished && this.#layout.serving === serving);
  }

  /** Returns the replica sets that all keys of an entry have in common, starting with the current one. */
  replicasOf({ writes }: HeldEntry): readonly (readonly NodeId[])[] {
    const layout = this.#layout;
    if (writes.some(({ recordKey }) => layout.bucketOf(recordKey)?.conflictPolicy !== 'linearizable'))
      return [];
    return entryGroups(
      writes.map(({ ownerClass, partition }) => layout.ownersOf(ownerClass, partition).groups),
    );
  }

  #within({ ownerClass, partitions, range }: ReadPartitions): readonly HeldEntry[] {
    const { all } = this.#journal;
    const read = new Set(all.length === 0 ? [] : partitions);
    return all.filter(({ writes }) =>
      writes.some(
        (write) =>
          write.ownerClass === ownerClass &&
          read.has(write.partition) &&
          (range === undefined || isInRange(range, write.recordKey)),
      ),
    );
  }

  #wait(entries: readonly HeldEntry[]): Promise<boolean> | undefined {
    return entries.length === 0 ? undefined : this.#journal.gone(entries, waitMsMax);
  }
}

function hasLostStore({ voters = [], lost }: ClusterMap, node: NodeId): boolean {
  return voters.some(
    (voter) => voter.node === node && (voter.next !== undefined || lost.includes(voter.store)),
  );
}
