/**
 * Stores the records of an incoming partition. Nearly all keys are new to this node, so their records are stored as is, without a
 * disk read.
 *
 * Clients may write to the partition during the copy, so some keys may already exist. The Merkle trees show which keys can't exist
 * yet. The source sends each key once, in order, so if a leaf contains only copied records, the next key for that leaf must be new.
 */

import type { NodeContext } from '../../context/node-context.ts';
import { allocateBytes } from '../../core/byte-slab.ts';
import { compareBytes } from '../../core/bytes.ts';
import type { PartitionId } from '../../core/identity.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import { leafOf, PartitionTree } from '../../core/merkle-tree.ts';
import type { RangeEntry } from '../../gen/kindred/peer/v1/peer.ts';
import type { ReplicaTrees } from '../../repair/anti-entropy/replica-trees.ts';
import type { PlacedRecords } from '../../replica/placed-records.ts';

export interface CopiedRecordsDependencies extends Pick<NodeContext, 'layout' | 'keyHash64'> {
  readonly trees: ReplicaTrees;
  readonly records: PlacedRecords;
}

const mergeOptions = { sync: false, restoreCorrupt: true, unread: true } as const;

/** Receives one partition's records from one source, in key order. */
export class CopiedRecords {
  readonly #deps: CopiedRecordsDependencies;
  readonly #partition: PartitionId;
  /** Maps each Merkle tree to a shadow tree that covers only the copied records. */
  readonly #copied = new Map<PartitionTree, PartitionTree>();
  #last: Uint8Array | undefined;

  constructor(dependencies: CopiedRecordsDependencies, partition: PartitionId) {
    this.#deps = dependencies;
    this.#partition = partition;
  }

  /** Resolves when the records are stored, without an fsync. Rejects with EngineError, or MalformedError for an invalid record. */
  async store(entries: readonly RangeEntry[]): Promise<void> {
    /** The pending disk writes. A set removes duplicates, because records in the same batch share one promise. */
    const stored = new Set<Promise<unknown> | undefined>();
    for (const entry of entries) {
      const { key } = entry;
      // Copy the key out of the message buffer, because the key may be needed after that buffer is released.
      const recordKey = allocateBytes(key.length);
      recordKey.set(key);
      stored.add(this.#queue(recordKey, entry));
    }
    await Promise.all(stored);
  }

  /** Checks the trees and queues the record in one synchronous step. Resolves when the record is stored. */
  #queue(recordKey: Uint8Array, entry: RangeEntry): Promise<unknown> | undefined {
    const { layout, keyHash64, records } = this.#deps;
    const isNext = this.#last === undefined || compareBytes(this.#last, recordKey) < 0;
    this.#last = recordKey;
    const tree = isNext ? this.#treeOf(recordKey) : undefined;
    if (tree === undefined) return this.#merge(recordKey, entry, false);
    const leaf = leafOf(keyHash64(recordKey), layout.partitions);
    const copied = this.#copied.get(tree) ?? new PartitionTree();
    this.#copied.set(tree, copied);
    const [now, known] = [tree.leaf(leaf), copied.leaf(leaf)];
    if (now.high !== known.high || now.low !== known.low) return this.#merge(recordKey, entry, false);
    const stored = records.queueNew(recordKey, entry.record) ?? this.#merge(recordKey, entry, true);
    const then = tree.leaf(leaf);
    copied.toggle(leaf, { high: known.high ^ then.high, low: known.low ^ then.low });
    return stored;
  }

  /** Returns the key's Merkle tree, or `undefined` if that tree is currently incomplete. */
  #treeOf(recordKey: Uint8Array): PartitionTree | undefined {
    const { layout, trees } = this.#deps;
    const ownerClass = layout.ownerClassOf(bucketNameOf(recordKey));
    return ownerClass === undefined
      ? undefined
      : trees.treesOf(this.#partition)?.[trees.ownerClasses.indexOf(ownerClass)];
  }

  #merge(recordKey: Uint8Array, { record, ageMs }: RangeEntry, isNew: boolean): Promise<unknown> | undefined {
    const queued = this.#deps.records.queueMerge(recordKey, record, { ...mergeOptions, isNew, ageMs });
    return queued instanceof Promise ? queued.then((later) => later.stored) : queued.stored;
  }
}
