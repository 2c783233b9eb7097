/**
 * Maintains the Merkle trees of this node's records on every write. Each owner class in use has its own set
 * of trees, because it has its own replicas. core/merkle-tree.ts defines the tree, and
 * held-partitions.ts tracks the partitions.
 */

import { isDeepStrictEqual } from 'node:util';
import type { NodeContext } from '../../context/node-context.ts';
import { mapKeyOf } from '../../core/bytes.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import { partitionOf, tokenOf } from '../../core/layout/token.ts';
import {
  corruptDigest,
  elementHash,
  leafOf,
  type PartitionTree,
  type TreeLevel,
  treeHashes,
} from '../../core/merkle-tree.ts';
import { yieldToEventLoop } from '../../env/async.ts';
import type { BackgroundService } from '../../env/background-service.ts';
import type { Timer } from '../../env/env.ts';
import { digest64 } from '../../env/xxhash.ts';
import type { TreeStore } from '../../storage/stores/tree-store.ts';
import type { ListedKey, ListingPage } from '../core/listing-difference.ts';
import {
  type ComparedScope,
  cancelRebuild,
  type HeldPartition,
  HeldPartitions,
  type HeldPartitionsDependencies,
} from './held-partitions.ts';
import { type LeafSource, leafRecords } from './leaf-records.ts';
import { storeQuiet } from './store-quiet.ts';
import type { TreeProgress } from './tree-progress.ts';
import { corruptMax, TreeRebuild, type TreeRebuildDependencies } from './tree-rebuild.ts';

export interface ReplicaTreesDependencies
  extends HeldPartitionsDependencies,
    Omit<TreeRebuildDependencies, 'treeOf'>,
    Pick<NodeContext, 'env' | 'keyHash64'> {
  readonly records: TreeRebuildDependencies['records'] & LeafSource;
  readonly store: TreeStore;
  /** Whether a record is an aged tombstone, which listings must omit. */
  readonly isAged: (recordKey: Uint8Array, record: Uint8Array) => boolean;
  /** Called when a tree rebuilt from disk differs from the one in memory, which indicates disk corruption or a bug. */
  readonly onRepaired: (partition: PartitionId) => void;
  /**
   * Called with background storage errors. The callback doesn't need to stop the node, because the store's
   * error listeners do that.
   */
  readonly onError: (error: unknown) => void;
}

export interface ReplicaTreesOptions {
  readonly partitions: number;
  /** The approximate interval at which each partition is reread from disk to verify its trees. */
  readonly rebuildEveryMs: number;
  /** How often to save the trees of idle partitions. A partition is idle after one such interval without a write. */
  readonly storeEveryMs?: number;
}

const storeEveryMs = 10_000;
/** The number of empty partitions to read before yielding to the event loop. */
const emptyPerTick = 16;
/** The maximum total size of the keys in one listing. */
const listingBytesMax = 2 ** 20;
const millisecondsPerSecond = 1_000;

/** Call `open` before the first write, `start` once the node is serving, and `stop` before closing the store. */
export class ReplicaTrees implements BackgroundService {
  readonly #deps: ReplicaTreesDependencies;
  readonly #options: Required<ReplicaTreesOptions>;
  readonly #held: HeldPartitions;
  readonly #rebuildDeps: TreeRebuildDependencies;
  readonly #queue = new Map<PartitionId, PromiseWithResolvers<void>>();
  #turnTimer: Timer | undefined;
  #storeTimer: Timer | undefined;
  #working: Promise<void> | undefined;
  #storing: Promise<void> | undefined;
  #reading = false;
  #started = false;
  readonly #stopping = new AbortController();
  #polls = 0;
  #nextRound = 0;
  readonly #totals = { rebuilt: 0, keysRead: 0, repaired: 0 };

  constructor(dependencies: ReplicaTreesDependencies, options: ReplicaTreesOptions) {
    this.#deps = dependencies;
    this.#options = { storeEveryMs, ...options };
    this.#held = new HeldPartitions(dependencies, options.partitions);
    this.#rebuildDeps = { ...dependencies, treeOf: (recordKey) => this.#held.buckets.ofRecord(recordKey) };
  }

  /** The owner classes that have a tree, in ascending order. */
  get ownerClasses(): readonly number[] {
    return this.#held.buckets.ownerClasses;
  }

  get progress(): TreeProgress {
    const { all } = this.#held;
    return {
      partitions: all.length,
      unbuilt: all.filter(({ built }) => !built).length,
      waiting: this.#queue.size + (this.#reading ? 1 : 0),
      stored: all.filter(({ stored }) => stored).length,
      ...this.#totals,
    };
  }

  /** Loads the stored trees. No record may be written until this resolves. Rejects with EngineError. */
  async open(): Promise<void> {
    const useless: PartitionId[] = [];
    const partitions = this.#held;
    for await (const saved of this.#deps.store.entries()) {
      const held = partitions.of(saved.partition);
      if (held === undefined || !partitions.load(held, saved)) {
        useless.push(saved.partition);
        continue;
      }
      held.stored = true;
      held.unsynced = false;
    }
    if (await this.#deps.records.isEmpty())
      for (const held of partitions.all) partitions.complete(held, new Map());
    // Remove unusable trees now. Otherwise they would stay on disk even after later writes made them stale.
    await Promise.all(useless.map((partition) => this.#deps.store.remove(partition)));
  }

  /** Starts building the missing trees, and then periodically rereads every partition. */
  start(): void {
    const { env, onError } = this.#deps;
    this.#started = true;
    // Start at a random partition, so that even a node that restarts daily eventually covers all of them.
    this.#nextRound = Math.floor(env.random.fraction() * this.#held.all.length);
    this.#readIncomplete();
    this.#storeTimer = env.timers.every(this.#options.storeEveryMs, () => {
      this.#polls++;
      // Fault injection. This is safe because any partition may be reread at any time.
      if (env.rarePath('tree-read-needlessly')) this.#rebuildNext();
      // Fault injection. Saving early is safe: pending writes reach the disk before the trees, and unsynced writes are flushed.
      const early = env.rarePath('tree-stored-early');
      this.#storing ??= storeQuiet(this.#deps, this.#held, this.#polls - (early ? 0 : 2))
        .catch(onError)
        .finally(() => {
          this.#storing = undefined;
        });
    });
  }

  /**
   * Must be called synchronously with each cluster map change. Keeps the trees of the partitions that this node still holds and
   * drops the rest. Builds the trees of newly gained partitions from disk, because old records may remain there.
   */
  layoutChanged(): void {
    // Remove the saved trees before the next write makes them stale. Otherwise, a later map could make the stale trees look valid.
    for (const held of this.#held.follow()) if (held.stored) this.#forget(held);
    if (this.#started && !this.#stopping.signal.aborted) this.#readIncomplete();
  }

  #readIncomplete(): void {
    const { all } = this.#held;
    for (const held of all) if (!held.built && held.rebuild === undefined) this.#enqueue(held.id);
    this.#turnTimer?.cancel();
    this.#turnTimer = undefined;
    if (all.length === 0) return;
    const everyMs = Math.max(millisecondsPerSecond, this.#options.rebuildEveryMs / all.length);
    this.#turnTimer = this.#deps.env.timers.every(everyMs, () => this.#rebuildNext());
  }

  /** Stops rebuilding and saves the complete trees. Later writes still update the trees. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    for (const { rebuild } of this.#held.all) rebuild?.cancel();
    this.#turnTimer?.cancel();
    this.#storeTimer?.cancel();
    await this.#working;
    await this.#storing;
    try {
      await storeQuiet(this.#deps, this.#held, this.#polls, Number.POSITIVE_INFINITY);
    } catch (error) {
      // It's enough to report the error, because any trees that weren't saved are rebuilt at the next startup.
      this.#deps.onError(error);
    }
  }

  /**
   * Applies a record change to the trees. Must be called synchronously just before the change is queued for the disk. `before` and
   * `after` are the encoded records, or `undefined` if absent. The write proceeds regardless of what happens here.
   */
  changed(
    place: { readonly recordKey: Uint8Array; readonly partition: PartitionId },
    before: Uint8Array | 'corrupt' | undefined,
    after: Uint8Array | undefined,
    sync: boolean,
  ): void {
    const held = this.#held.of(place.partition);
    if (held === undefined || before === after) return;
    if (held.stored) this.#forget(held);
    held.changedAt = this.#polls;
    if (!sync) held.unsynced = true;
    const { rebuild } = held;
    // An unbuilt partition has no trees to update until its rebuild starts.
    if (!held.built && rebuild === undefined) return;
    if (before === undefined || after === undefined) {
      const [bucket, records] = [bucketNameOf(place.recordKey), before === undefined ? 1 : -1];
      this.#held.counts.add(bucket, held.id, records);
      rebuild?.count(bucket, records);
    }
    // Look up the bucket by name, because `place` may come from an earlier map that assigned the key to another tree.
    const tree = this.#held.buckets.ofRecord(place.recordKey);
    if (tree === undefined) return;
    const table = this.#held.table(tree);
    const { hash64, keyHash64 } = this.#deps;
    const token = keyHash64(place.recordKey);
    const leaf = leafOf(token, this.#options.partitions);
    if (before !== undefined) {
      const element = elementHash(token, before === 'corrupt' ? corruptDigest : hash64(before));
      table.toggle(held.slot, leaf, element);
      rebuild?.trees[tree]?.toggle(leaf, element);
    }
    if (after !== undefined) {
      const element = elementHash(token, hash64(after));
      table.toggle(held.slot, leaf, element);
      rebuild?.trees[tree]?.toggle(leaf, element);
    }
    // Rebuild the trees, because they may still include the hash that the record had before it became corrupt.
    if (before === 'corrupt') this.#enqueue(held.id);
  }

  /**
   * Calls `remove`, which must delete all of the partition's records in `ownerClasses`, and clears the corresponding trees. The
   * caller must not write any such records until the promise resolves. `isPartial` means that `remove` also deletes some buckets of
   * other classes, so the trees are rebuilt under the next map. Rejects if `remove` rejects.
   */
  async emptied(
    partition: PartitionId,
    ownerClasses: readonly number[],
    remove: () => Promise<void>,
    isPartial = false,
  ): Promise<void> {
    const held = this.#held.of(partition);
    if (held === undefined) return await remove();
    if (held.stored) this.#forget(held);
    if (isPartial) this.#held.invalidate(held);
    cancelRebuild(held);
    const removed = remove();
    held.emptying = removed.catch(() => undefined);
    await removed;
    held.emptying = undefined;
    held.unsynced = true;
    if (this.#held.of(partition) !== held) return;
    // `remove` may or may not have deleted the records of a bucket that is being dropped.
    if (this.#held.buckets.dropping.some((name) => this.#held.mayHave(partition, name))) {
      this.#held.invalidate(held);
      this.#enqueue(partition);
    }
    this.#held.empty(held, ownerClasses);
  }

  /** See `HeldPartitions.mayHave`. */
  mayHave(partition: PartitionId, bucket: string): boolean {
    return this.#held.mayHave(partition, bucket);
  }

  /** Whether the partition is being rebuilt. See `RecordChanges`. */
  isWalked(partition: PartitionId): boolean {
    return this.#held.of(partition)?.rebuild !== undefined;
  }

  /** Schedules a rebuild after a corrupt record is found, because the trees still include the record's original hash. */
  foundCorrupt(recordKey: Uint8Array): void {
    const held = this.#held.of(partitionOf(tokenOf(this.#deps.hash64, recordKey), this.#options.partitions));
    if (held === undefined || held.rebuild !== undefined) return;
    const { corrupt = new Set() } = held;
    // Skip records that the last rebuild already found corrupt. If that rebuild found too many to track, wait
    // for the periodic rebuild.
    if (corrupt.size < corruptMax && !corrupt.has(mapKeyOf(recordKey))) this.#enqueue(held.id);
  }

  /** Whether the trees of this owner class are fully built, so that an exchange can prove that two nodes are in sync. */
  ready(ownerClass: number): boolean {
    const tree = this.#held.buckets.ofClass(ownerClass);
    return tree !== undefined && this.#held.isReady(tree);
  }

  /**
   * Returns the partitions shared with `peer`, in ascending order. The list is empty if the peer or the owner
   * class is unknown. Both nodes compute the same list, and the same array is returned until the cluster map
   * changes.
   */
  sharedPartitions(peer: NodeId, ownerClass: OwnerClass, scope: ComparedScope): readonly PartitionId[] {
    return this.#held.sharedWith(peer, ownerClass, scope);
  }

  /**
   * Returns one level of hashes over the shared partitions (see `treeHashes`), or `undefined` if the request is invalid.
   * The hashes of a built partition include every accepted write, even if it hasn't reached the disk yet.
   */
  hashes(
    peer: NodeId,
    ownerClass: OwnerClass,
    scope: ComparedScope,
    level: TreeLevel,
    parents: readonly number[],
  ): Uint8Array | undefined {
    const tree = this.#held.buckets.ofClass(ownerClass);
    if (tree === undefined) return undefined;
    const shared = this.sharedPartitions(peer, ownerClass, scope);
    return treeHashes(this.#held.treesOf(tree), shared, level, parents);
  }

  /**
   * Lists up to `limit` keys under the leaves, with their record digests, in one scan of the partition. The
   * scan starts after the record key `after`, or at the beginning if `after` is empty. Omits aged tombstones.
   * Rejects with EngineError.
   */
  async leafEntries(
    ownerClass: OwnerClass,
    partition: PartitionId,
    leaves: readonly number[],
    after: Uint8Array,
    limit: number,
  ): Promise<ListingPage> {
    if (this.#held.buckets.ofClass(ownerClass) === undefined) return { entries: [], more: false };
    const { hash64, records, isAged } = this.#deps;
    const wanted = new Set(leaves);
    const entries: ListedKey[] = [];
    let bytes = 0;
    const includes = (key: Uint8Array): boolean =>
      wanted.has(leafOf(hash64(key), this.#options.partitions)) && this.#isOf(ownerClass, key);
    for await (const [key, read] of leafRecords(records, {
      partition,
      count: wanted.size,
      includes,
      after,
    })) {
      if (read.kind === 'absent' || (read.kind === 'found' && isAged(key, read.record))) continue;
      if (entries.length >= limit || bytes >= listingBytesMax) return { entries, more: true };
      entries.push({ key, digest: read.kind === 'found' ? digest64(read.record) : new Uint8Array(0) });
      bytes += key.length;
    }
    return { entries, more: false };
  }

  /** Whether the record belongs to the owner class. Looks up the bucket each time, because the map may change during a listing. */
  #isOf(ownerClass: OwnerClass, recordKey: Uint8Array): boolean {
    return this.#deps.layout.classes.get(bucketNameOf(recordKey)) === ownerClass;
  }

  rootsOf(ownerClass: OwnerClass): ReturnType<HeldPartitions['rootsOf']> {
    return this.#held.rootsOf(ownerClass);
  }

  /** Returns a partition's trees, one per owner class, or `undefined` if they are incomplete or being rebuilt. */
  treesOf(partition: PartitionId): readonly PartitionTree[] | undefined {
    const held = this.#held.of(partition);
    return held?.built === true && held.rebuild === undefined ? held.trees : undefined;
  }

  /** Rereads a partition and corrects its trees without blocking writes. Rejects with EngineError. */
  rebuild(partition: PartitionId): Promise<void> {
    if (this.#held.of(partition) !== undefined) this.#enqueue(partition);
    return this.#queue.get(partition)?.promise ?? Promise.resolve();
  }

  #enqueue(partition: PartitionId): void {
    if (this.#stopping.signal.aborted || this.#queue.has(partition)) return;
    const waiting = Promise.withResolvers<void>();
    // Avoid an unhandled rejection. The error also goes to `onError`.
    waiting.promise.catch(() => undefined);
    this.#queue.set(partition, waiting);
    this.#working ??= this.#work();
  }

  async #work(): Promise<void> {
    const { env, onError } = this.#deps;
    for (let done = 0, keysRead = this.#totals.keysRead; ; done++) {
      // Yield before the first partition so that the caller can continue. Also yield after each nonempty
      // partition. Empty partitions are read in batches, because a joining node must read thousands of them
      // before anti-entropy can start.
      if (done % emptyPerTick === 0 || this.#totals.keysRead > keysRead) {
        keysRead = this.#totals.keysRead;
        await yieldToEventLoop(env.timers);
      }
      const [next] = this.#queue;
      if (next === undefined) {
        this.#working = undefined;
        return;
      }
      const [partition, waiting] = next;
      this.#queue.delete(partition);
      this.#reading = true;
      try {
        const held = this.#held.of(partition);
        if (!this.#stopping.signal.aborted && held !== undefined) await this.#rebuild(held);
        waiting.resolve();
      } catch (error) {
        waiting.reject(error);
        onError(error);
      } finally {
        this.#reading = false;
      }
    }
  }

  async #rebuild(held: HeldPartition): Promise<void> {
    await held.emptying;
    if (this.#held.of(held.id) !== held) return;
    const rebuild = new TreeRebuild(held.id, this.#rebuildDeps, {
      treeCount: this.ownerClasses.length,
      partitions: this.#options.partitions,
    });
    held.rebuild = rebuild;
    if (this.#stopping.signal.aborted) rebuild.cancel();
    try {
      await rebuild.run();
      if (rebuild.signal.aborted) return this.#enqueue(held.id);
    } finally {
      held.rebuild = undefined;
    }
    this.#totals.rebuilt++;
    this.#totals.keysRead += rebuild.keys;
    held.corrupt = rebuild.corrupt;
    const { trees } = rebuild;
    const counts = new Map([...rebuild.counts].filter(([, records]) => records !== 0));
    const isWrong = held.built && held.trees.some((tree, at) => !tree.equals(trees[at] as PartitionTree));
    if (held.stored && (isWrong || !isDeepStrictEqual(counts, this.#held.counts.in(held.id))))
      this.#forget(held);
    this.#held.complete(held, counts, trees);
    if (!isWrong) return;
    this.#totals.repaired++;
    this.#deps.onRepaired(held.id);
  }

  #rebuildNext(): void {
    const { all } = this.#held;
    if (this.#queue.size > 0 || all.length === 0) return;
    const held = all[this.#nextRound % all.length];
    this.#nextRound = (this.#nextRound + 1) % all.length;
    if (held !== undefined) this.#enqueue(held.id);
  }

  /** Removes the saved trees from disk. The removal is queued immediately, so it reaches the disk before any later write. */
  #forget(held: HeldPartition): void {
    held.stored = false;
    this.#deps.store.remove(held.id).catch(this.#deps.onError);
  }
}
