/**
 * Rebuilds a partition's trees from disk without blocking writes. The new trees include every accepted write: a snapshot of the
 * records, the writes that were pending at the snapshot, and all later writes.
 */

import { mapKeyOf } from '../../core/bytes.ts';
import type { PartitionId } from '../../core/identity.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import type { Hash64 } from '../../core/layout/token.ts';
import { corruptDigest, elementHash, leafOf, PartitionTree, type TreeHash } from '../../core/merkle-tree.ts';
import type { Throttle } from '../../core/rate-limit/throttle.ts';
import type { PendingChange } from '../../replica/record-cache.ts';
import type { RecordStore, StoredRead } from '../../storage/stores/record-store.ts';

export interface TreeRebuildDependencies {
  readonly records: Pick<RecordStore, 'isEmpty' | 'entries'>;
  /** Returns the newest pending write of each key in the partition. */
  readonly changesIn: (partition: PartitionId) => Iterable<PendingChange>;
  readonly throttle: Throttle;
  readonly hash64: Hash64;
  /** Returns the tree of a record, or `undefined` if no tree includes its bucket. */
  readonly treeOf: (recordKey: Uint8Array) => number | undefined;
  /** Called for every record that is read. */
  readonly onRead?: ((recordKey: Uint8Array, record: Uint8Array) => void) | undefined;
}

/** The number of keys to read between calls to the throttle. */
const keysPerSlice = 256;
/** The maximum number of corrupt records remembered per partition. */
export const corruptMax = 100;

export class TreeRebuild {
  readonly partition: PartitionId;
  readonly trees: readonly PartitionTree[];
  /** The number of records in each bucket that the rebuild has seen so far, even if that number is zero. */
  readonly counts: Map<string, number> = new Map();
  readonly #deps: TreeRebuildDependencies;
  readonly #partitions: number;
  readonly #controller = new AbortController();
  #keys = 0;
  readonly #corrupt = new Set<string>();

  constructor(
    partition: PartitionId,
    dependencies: TreeRebuildDependencies,
    options: { readonly treeCount: number; readonly partitions: number },
  ) {
    this.partition = partition;
    this.#deps = dependencies;
    this.#partitions = options.partitions;
    this.trees = Array.from({ length: options.treeCount }, () => new PartitionTree());
  }

  get keys(): number {
    return this.#keys;
  }

  /** The keys (`mapKeyOf`) of up to `corruptMax` records that failed their checksum, or `undefined` if none did. */
  get corrupt(): ReadonlySet<string> | undefined {
    return this.#corrupt.size === 0 ? undefined : this.#corrupt;
  }

  /** Aborted when `cancel` is called. The trees must then be discarded. */
  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  count(bucket: string, records: number): void {
    this.counts.set(bucket, (this.counts.get(bucket) ?? 0) + records);
  }

  cancel(): void {
    this.#controller.abort();
  }

  /**
   * Reads the partition. From this call on, the caller must also apply every write in the partition to `trees` and `counts`.
   * Resolves early if the rebuild is canceled. Rejects with EngineError.
   */
  async run(): Promise<void> {
    const { records, throttle } = this.#deps;
    const entries = records.entries(this.partition)[Symbol.asyncIterator]();
    // The first `next` call takes the snapshot. Pending writes may be missing from it, so collect them in the same tick.
    let next = entries.next();
    const unstored = this.#addUnstored();
    let sliceKeys = 0;
    let sliceBytes = 0;
    try {
      for (;;) {
        const { done, value } = await next;
        if (this.signal.aborted) return;
        if (done === true) break;
        const [recordKey, read] = value;
        this.#keys++;
        if (unstored.size === 0 || !unstored.has(mapKeyOf(recordKey))) this.#addStored(recordKey, read);
        sliceKeys++;
        sliceBytes += recordKey.length + (read.kind === 'found' ? read.record.length : 0);
        if (sliceKeys === keysPerSlice) {
          await throttle.take(sliceKeys, sliceBytes);
          if (this.signal.aborted) return;
          sliceKeys = 0;
          sliceBytes = 0;
        }
        next = entries.next();
      }
    } finally {
      await entries.return?.();
    }
    if (sliceKeys > 0) await throttle.take(sliceKeys, sliceBytes);
  }

  #addUnstored(): ReadonlySet<string> {
    const names = new Set<string>();
    for (const { place, bytes } of this.#deps.changesIn(this.partition)) {
      names.add(mapKeyOf(place.recordKey));
      if (bytes !== undefined) this.#add(place.recordKey, this.#deps.hash64(bytes));
    }
    return names;
  }

  #addStored(recordKey: Uint8Array, read: StoredRead): void {
    if (read.kind === 'found') {
      this.#add(recordKey, this.#deps.hash64(read.record));
      this.#deps.onRead?.(recordKey, read.record);
    } else if (read.kind === 'corrupt') {
      if (this.#corrupt.size < corruptMax) this.#corrupt.add(mapKeyOf(recordKey));
      this.#add(recordKey, corruptDigest);
    }
  }

  #add(recordKey: Uint8Array, digest: TreeHash): void {
    this.count(bucketNameOf(recordKey), 1);
    const tree = this.#deps.treeOf(recordKey);
    if (tree === undefined) return;
    const token = this.#deps.hash64(recordKey);
    this.trees[tree]?.toggle(leafOf(token, this.#partitions), elementHash(token, digest));
  }
}
