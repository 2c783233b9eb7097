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
import { PartitionTree } from '../../core/repair/merkle-tree.ts';

export interface CopiedRecordsDependencies {
  /** The tree that counts the record of a key, and the leaf. `undefined`: the tree does not count all records now. */
  readonly treeOf: (
    partition: PartitionId,
    recordKey: Uint8Array,
  ) => { readonly tree: PartitionTree; readonly leaf: number } | undefined;
  /**
   * Queues a record for a key of which this node has nothing, unsynced. `undefined`: use `queue` instead. Throws and rejects with
   * EngineError or MalformedError.
   */
  readonly queueNew: (recordKey: Uint8Array, record: Uint8Array) => Promise<void> | undefined;
  /** Queues any record for the disk, unsynced. `isNew`: this node has nothing for its key. Throws and rejects likewise. */
  readonly queue: (recordKey: Uint8Array, record: Uint8Array, isNew: boolean) => MaybeLater;
}

type MaybeLater = Queued<unknown> | Promise<Queued<unknown>>;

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
    const { treeOf, queue, queueNew } = this.#deps;
    const isNext = this.#last === undefined || compareBytes(this.#last, recordKey) < 0;
    this.#last = recordKey;
    const counted = isNext ? treeOf(this.#partition, recordKey) : undefined;
    if (counted === undefined) return storedOf(queue(recordKey, record, false));
    const { tree, leaf } = counted;
    const copied = this.#copied.get(tree) ?? new PartitionTree();
    this.#copied.set(tree, copied);
    const [now, known] = [tree.leaf(leaf), copied.leaf(leaf)];
    if (now.high !== known.high || now.low !== known.low) return storedOf(queue(recordKey, record, false));
    const stored = queueNew(recordKey, record) ?? storedOf(queue(recordKey, record, true));
    const then = tree.leaf(leaf);
    copied.toggle(leaf, { high: known.high ^ then.high, low: known.low ^ then.low });
    return stored;
  }
}

function storedOf(queued: MaybeLater): Promise<unknown> | undefined {
  return queued instanceof Promise ? queued.then((later) => later.stored) : queued.stored;
}
