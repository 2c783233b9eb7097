/**
 * Stores the records that this node copies because it will own them. It has nothing yet for nearly all keys, so their records are
 * stored as they came, without reading the disk.
 *
 * Clients write to a partition while it is copied, so the Merkle trees tell which keys are new. Copied records come in ascending
 * order of their keys. As long as a leaf counts only copied records, the next key under it is new.
 */

import { allocateBytes } from '../../core/byte-slab.ts';
import { compareBytes } from '../../core/bytes.ts';
import type { Queued } from '../../core/coordinator/write-outcome.ts';
import type { PartitionId } from '../../core/identity.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import type { Hash64 } from '../../core/layout/token.ts';
import { leafOf, PartitionTree } from '../../core/repair/merkle-tree.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';

export interface CopiedRecordsDependencies {
  readonly layout: Pick<ClusterLayout, 'partitions' | 'ownerClassOf'>;
  readonly keyHash64: Hash64;
  /** See `ReplicaTrees`. */
  readonly trees: {
    readonly replications: readonly number[];
    treesOf(partition: PartitionId): readonly PartitionTree[] | undefined;
    rebuild(partition: PartitionId): Promise<void>;
  };
  /** See `PlacedRecords`. */
  readonly records: {
    queueNew(recordKey: Uint8Array, record: Uint8Array): Promise<void> | undefined;
    queueMerge(
      recordKey: Uint8Array,
      record: Uint8Array,
      options: typeof mergeOptions & { readonly isNew: boolean },
    ): Queued<unknown> | Promise<Queued<unknown>>;
  };
}

const mergeOptions = { sync: false, restoreCorrupt: true, unread: true } as const;

/** The records of one partition that one owner sends, in order. */
export class CopiedRecords {
  readonly #deps: CopiedRecordsDependencies;
  readonly #partition: PartitionId;
  /** For each tree of the partition, the leaves as they were after the last copied record. */
  readonly #copied = new Map<PartitionTree, PartitionTree>();
  #last: Uint8Array | undefined;

  constructor(dependencies: CopiedRecordsDependencies, partition: PartitionId) {
    this.#deps = dependencies;
    this.#partition = partition;
  }

  /** Resolves when the records are stored, unsynced. Rejects with EngineError, or with MalformedError for an invalid record. */
  async store(entries: readonly { readonly key: Uint8Array; readonly record: Uint8Array }[]): Promise<void> {
    /** All records of a batch have the same promise. */
    const stored = new Set<Promise<unknown> | undefined>();
    for (const { key, record } of entries) {
      // Copied, because the key may be kept longer than the message in which it came.
      const recordKey = allocateBytes(key.length);
      recordKey.set(key);
      stored.add(this.#queue(recordKey, record));
    }
    await Promise.all(stored);
  }

  /** Checks the trees and queues the record in one piece. Resolves when the record is stored. */
  #queue(recordKey: Uint8Array, record: Uint8Array): Promise<unknown> | undefined {
    const { layout, keyHash64, records } = this.#deps;
    const isNext = this.#last === undefined || compareBytes(this.#last, recordKey) < 0;
    this.#last = recordKey;
    const tree = isNext ? this.#treeOf(recordKey) : undefined;
    if (tree === undefined) return this.#merge(recordKey, record, false);
    const leaf = leafOf(keyHash64(recordKey), layout.partitions);
    const copied = this.#copied.get(tree) ?? new PartitionTree();
    this.#copied.set(tree, copied);
    const [now, known] = [tree.leaf(leaf), copied.leaf(leaf)];
    if (now.high !== known.high || now.low !== known.low) return this.#merge(recordKey, record, false);
    const stored = records.queueNew(recordKey, record) ?? this.#merge(recordKey, record, true);
    const then = tree.leaf(leaf);
    copied.toggle(leaf, { high: known.high ^ then.high, low: known.low ^ then.low });
    return stored;
  }

  /** The tree that counts the key, or `undefined` if that tree doesn't count all records at the moment. */
  #treeOf(recordKey: Uint8Array): PartitionTree | undefined {
    const { layout, trees } = this.#deps;
    const ownerClass = layout.ownerClassOf(bucketNameOf(recordKey));
    return ownerClass === undefined
      ? undefined
      : trees.treesOf(this.#partition)?.[trees.replications.indexOf(ownerClass)];
  }

  #merge(recordKey: Uint8Array, record: Uint8Array, isNew: boolean): Promise<unknown> | undefined {
    const queued = this.#deps.records.queueMerge(recordKey, record, { ...mergeOptions, isNew });
    return queued instanceof Promise ? queued.then((later) => later.stored) : queued.stored;
  }
}
