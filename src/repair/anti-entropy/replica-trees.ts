/**
 * The Merkle trees of this node's records, updated with every write. There is one set of trees for each replication that a bucket
 * uses, because buckets with different replications have different homes. core/repair/merkle-tree.ts defines the tree, and
 * held-partitions.ts knows which partitions have one.
 */

import { mapKeyOf } from '../../core/bytes.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import { type Hash64, partitionOf, tokenOf } from '../../core/layout/token.ts';
import type { ListedKey, ListingPage } from '../../core/repair/listing-difference.ts';
import {
  corruptDigest,
  elementHash,
  leafOf,
  type PartitionTree,
  type TreeLevel,
  treeHashes,
} from '../../core/repair/merkle-tree.ts';
import { yieldToEventLoop } from '../../env/async.ts';
import type { BackgroundService } from '../../env/background-service.ts';
import type { Env, Timer } from '../../env/env.ts';
import { digest64 } from '../../env/xxhash.ts';
import type { TreeStore } from '../../storage/stores/tree-store.ts';
import {
  assignAll,
  type ComparedScope,
  type HeldPartition,
  HeldPartitions,
  type HeldPartitionsDependencies,
  isComplete,
} from './held-partitions.ts';
import { storeQuiet } from './store-quiet.ts';
import type { TreeProgress } from './tree-progress.ts';
import {
  corruptMax,
  hasRecordsOf,
  isOfBuckets,
  TreeRebuild,
  type TreeRebuildDependencies,
} from './tree-rebuild.ts';

export interface ReplicaTreesDependencies
  extends HeldPartitionsDependencies,
    Omit<TreeRebuildDependencies, 'treeOf'> {
  readonly env: Env;
  /**
   * Hashes record keys. It may remember the last hash, because the caller that changes a record has just hashed its key.
   */
  readonly keyHash64: Hash64;
  readonly store: TreeStore;
  /** Whether a record is only a deletion that a listing must leave out. */
  readonly isAged: (recordKey: Uint8Array, record: Uint8Array) => boolean;
  /**
   * Called if a partition that was read again has other trees than those that were kept. Either bits have rotted, or there is a
   * bug.
   */
  readonly onRepaired: (partition: PartitionId) => void;
  /** Called with background errors of the store. The store's own listeners stop the node. */
  readonly onError: (error: unknown) => void;
}

export interface ReplicaTreesOptions {
  /** The number of partitions. */
  readonly partitions: number;
  /** Every partition is read again about once in this time. */
  readonly rebuildEveryMs: number;
  /**
   * How often to look for quiet partitions whose trees are not stored. A partition is quiet if it had no write for one such
   * interval.
   */
  readonly storeEveryMs?: number;
}

const storeEveryMs = 10_000;
/** Empty partitions that are read before the rest of the process gets a turn. */
const emptyPerTick = 16;
/** The maximum total size of the keys in one listing. */
const listingBytesMax = 2 ** 20;
const millisecondsPerSecond = 1_000;

/**
 * Keeps the trees of one node. Call `open` before the first write, `start` when the node serves, and `stop` before its store is
 * closed.
 */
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
  #stopped = false;
  #looks = 0;
  #nextRound = 0;
  #rebuilt = 0;
  #keysRead = 0;
  #repaired = 0;

  constructor(dependencies: ReplicaTreesDependencies, options: ReplicaTreesOptions) {
    this.#deps = dependencies;
    this.#options = { storeEveryMs, ...options };
    this.#held = new HeldPartitions(dependencies);
    this.#rebuildDeps = { ...dependencies, treeOf: (recordKey) => this.#held.buckets.ofRecord(recordKey) };
  }

  /** The owner classes that have a tree, ascending. */
  get replications(): readonly number[] {
    return this.#held.buckets.ownerClasses;
  }

  get progress(): TreeProgress {
    const { all } = this.#held;
    return {
      partitions: all.length,
      unbuilt: all.filter((held) => !isComplete(held)).length,
      waiting: this.#queue.size + (this.#reading ? 1 : 0),
      stored: all.filter(({ stored }) => stored).length,
      rebuilt: this.#rebuilt,
      keysRead: this.#keysRead,
      repaired: this.#repaired,
    };
  }

  /** Loads what is stored. Nothing may be written before it resolves. Rejects with EngineError. */
  async open(): Promise<void> {
    const useless: PartitionId[] = [];
    const partitions = this.#held;
    for await (const { partition, trees } of this.#deps.store.entries(partitions.buckets.rules)) {
      const held = partitions.of(partition);
      if (held === undefined || trees === undefined || trees.length !== this.replications.length) {
        useless.push(partition);
        continue;
      }
      partitions.complete(held, trees);
      held.stored = true;
      held.unsynced = false;
    }
    if (await this.#deps.records.isEmpty()) for (const held of partitions.all) partitions.complete(held);
    // Removed at once. A partition whose trees nobody keeps would be written without removing the stored copy.
    await Promise.all(useless.map((partition) => this.#deps.store.remove(partition)));
  }

  /** Begins to read the partitions whose trees were not stored, and later reads all of them again from time to time. */
  start(): void {
    const { env, onError } = this.#deps;
    this.#started = true;
    // Starts at a random partition, so that even a node that is restarted every day gets to all of them.
    this.#nextRound = Math.floor(env.random.fraction() * this.#held.all.length);
    this.#readIncomplete();
    this.#storeTimer = env.timers.every(this.#options.storeEveryMs, () => {
      this.#looks++;
      // Rare path, safe: any partition may be read again at any time.
      if (env.rarePath('tree-read-needlessly')) this.#rebuildNext();
      // Rare path, safe: what was just written is queued before the copy, and unsynced changes are flushed first.
      const early = env.rarePath('tree-stored-early');
      this.#storing ??= storeQuiet(this.#deps, this.#held, this.#looks - (early ? 0 : 2))
        .catch(onError)
        .finally(() => {
          this.#storing = undefined;
        });
    });
  }

  /**
   * Follows a new cluster map, in one piece with it. Keeps the trees of the partitions that stay, reads the new ones (old records
   * of them may still be here), and forgets the others.
   */
  layoutChanged(): void {
    const { gone, areRulesNew } = this.#held.follow();
    for (const held of areRulesNew ? [...gone, ...this.#held.all] : gone) {
      // Before anything else is written, as always, because a later map may have the same rules and partitions again.
      if (held.stored) this.#forget(held);
    }
    if (this.#started && !this.#stopped) this.#readIncomplete();
  }

  #readIncomplete(): void {
    const { all } = this.#held;
    for (const held of all) if (!isComplete(held) && held.rebuild === undefined) this.#enqueue(held.id);
    this.#turnTimer?.cancel();
    this.#turnTimer = undefined;
    if (all.length === 0) return;
    const everyMs = Math.max(millisecondsPerSecond, this.#options.rebuildEveryMs / all.length);
    this.#turnTimer = this.#deps.env.timers.every(everyMs, () => this.#rebuildNext());
  }

  /** Stops reading and stores the complete trees. Later writes are still applied. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#turnTimer?.cancel();
    this.#storeTimer?.cancel();
    await this.#working;
    await this.#storing;
    try {
      await storeQuiet(this.#deps, this.#held, this.#looks, Number.POSITIVE_INFINITY);
    } catch (error) {
      // These partitions are read again at the next start.
      this.#deps.onError(error);
    }
  }

  /**
   * Follows a change of a record, before the change is queued for the disk and in one piece with that. `before` and `after`: the
   * bytes of the record, `undefined` for none. The write goes on whatever happens here.
   */
  changed(
    place: {
      readonly recordKey: Uint8Array;
      readonly partition: PartitionId;
    },
    before: Uint8Array | 'damaged' | undefined,
    after: Uint8Array | undefined,
    sync: boolean,
  ): void {
    const held = this.#held.of(place.partition);
    if (held === undefined || before === after) return;
    if (held.stored) this.#forget(held);
    held.changedAt = this.#looks;
    if (!sync) held.unsynced = true;
    const { rebuild, doubted } = held;
    // The old record is counted in the wrong tree, and the search for such records may no longer find it.
    if (doubted.length > 0 && before !== undefined && isOfBuckets(place.recordKey, doubted))
      held.built = false;
    // Until its walk begins, an incomplete partition has no trees to update.
    if (!held.built && rebuild === undefined) return;
    // Looked up by name, because the key may have been placed under an earlier map, in which it belonged to another tree.
    const tree = this.#held.buckets.ofRecord(place.recordKey);
    if (tree === undefined) return;
    const table = this.#held.table(tree);
    const { hash64, keyHash64 } = this.#deps;
    const token = keyHash64(place.recordKey);
    const leaf = leafOf(token, this.#options.partitions);
    if (before !== undefined) {
      const element = elementHash(token, before === 'damaged' ? corruptDigest : hash64(before));
      table.toggle(held.slot, leaf, element);
      rebuild?.trees[tree]?.toggle(leaf, element);
    }
    if (after !== undefined) {
      const element = elementHash(token, hash64(after));
      table.toggle(held.slot, leaf, element);
      rebuild?.trees[tree]?.toggle(leaf, element);
    }
    // The trees may still count the record as it was before the damage.
    if (before === 'damaged') this.#enqueue(held.id);
  }

  /**
   * Makes `remove` delete everything that a partition holds of the buckets of these owner classes. Nobody may write there until
   * this resolves. Rejects like `remove`.
   */
  async emptied(
    partition: PartitionId,
    ownerClasses: readonly number[],
    remove: () => Promise<void>,
  ): Promise<void> {
    const held = this.#held.of(partition);
    if (held === undefined) return await remove();
    if (held.stored) this.#forget(held);
    // The deleted records may still be counted in another tree.
    if (held.doubted.length > 0) held.built = false;
    const isRead = held.rebuild !== undefined;
    held.rebuild = undefined;
    const removed = remove();
    held.emptying = removed.catch(() => undefined);
    await removed;
    held.emptying = undefined;
    held.unsynced = true;
    if (isRead) this.#enqueue(partition);
    if (this.#held.of(partition) === held) this.#held.empty(held, ownerClasses);
  }

  /** Whether the records of a partition are being read: see `RecordChanges`. */
  isWalked(partition: PartitionId): boolean {
    return this.#held.of(partition)?.rebuild !== undefined;
  }

  /** Handles a record that was found damaged. The trees count its old state, and have to show that it is missing. */
  damaged(recordKey: Uint8Array): void {
    const held = this.#held.of(partitionOf(tokenOf(this.#deps.hash64, recordKey), this.#options.partitions));
    if (held === undefined || held.rebuild !== undefined) return;
    const { damaged: corrupt = new Set() } = held;
    // What the last walk through the partition found damaged is counted so. With too many, those that rot later wait for the next.
    if (corrupt.size < corruptMax && !corrupt.has(mapKeyOf(recordKey))) this.#enqueue(held.id);
  }

  /** Whether the trees of this owner class are complete. Until then they are being built from the disk and cannot be compared. */
  ready(ownerClass: number): boolean {
    const tree = this.#held.buckets.ofClass(ownerClass);
    return tree !== undefined && this.#held.isReady(tree);
  }

  /**
   * The partitions that this node and `peer` share, ascending. Under one cluster map this is always the same array, and equal on
   * both nodes. Empty for an unknown peer or owner class.
   */
  sharedPartitions(peer: NodeId, ownerClass: OwnerClass, scope: ComparedScope): readonly PartitionId[] {
    return this.#held.sharedWith(peer, ownerClass, scope);
  }

  /**
   * The hashes of one level of the tree over the shared partitions, 8 bytes each (see `treeHashes`). `parents`: none at levels 0
   * and 1, group numbers at level 2, partition numbers at level 3, strictly ascending, at most 1,024. `undefined`: the trees are
   * not ready, or the question is invalid. The hashes include every write that this replica has accepted, even if it is still on
   * its way to the disk.
   */
  hashes(
    peer: NodeId,
    ownerClass: OwnerClass,
    scope: ComparedScope,
    level: TreeLevel,
    parents: readonly number[],
  ): Uint8Array | undefined {
    const tree = this.#held.buckets.ofClass(ownerClass);
    if (tree === undefined || !this.#held.isReady(tree)) return undefined;
    const shared = this.sharedPartitions(peer, ownerClass, scope);
    return treeHashes(this.#held.treesOf(tree), shared, level, parents);
  }

  /**
   * The keys under some leaves and the digests of their records. They are read in one walk over the whole partition, after the
   * record key `after` (empty: from the first), at most `limit` of them. Aged deletions are left out. Rejects with EngineError.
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
    for await (const [key, read] of records.entries(partition, after.length === 0 ? undefined : after)) {
      if (!this.#isOf(ownerClass, key) || !wanted.has(leafOf(hash64(key), this.#options.partitions)))
        continue;
      if (read.kind === 'absent' || (read.kind === 'found' && isAged(key, read.record))) continue;
      if (entries.length >= limit || bytes >= listingBytesMax) return { entries, more: true };
      entries.push({ key, digest: read.kind === 'found' ? digest64(read.record) : new Uint8Array(0) });
      bytes += key.length;
    }
    return { entries, more: false };
  }

  /** Uses the present buckets, because the map may change while a listing is read. */
  #isOf(ownerClass: OwnerClass, recordKey: Uint8Array): boolean {
    const { buckets } = this.#held;
    const tree = buckets.ofRecord(recordKey);
    return tree !== undefined && tree === buckets.ofClass(ownerClass);
  }

  /** The trees of a partition, one for each replication. `undefined`: the partition has yet to be read, or is being read. */
  treesOf(partition: PartitionId): readonly PartitionTree[] | undefined {
    const held = this.#held.of(partition);
    return held !== undefined && isComplete(held) && held.rebuild === undefined ? held.trees : undefined;
  }

  /** Reads a partition again and corrects its trees, while writes go on. Rejects with EngineError. */
  rebuild(partition: PartitionId): Promise<void> {
    if (this.#held.of(partition) !== undefined) this.#enqueue(partition);
    return this.#queue.get(partition)?.promise ?? Promise.resolve();
  }

  #enqueue(partition: PartitionId): void {
    if (this.#stopped || this.#queue.has(partition)) return;
    const waiting = Promise.withResolvers<void>();
    // Callers that wait learn of the error. For all others there is `onError`.
    waiting.promise.catch(() => undefined);
    this.#queue.set(partition, waiting);
    this.#working ??= this.#work();
  }

  async #work(): Promise<void> {
    const { env, onError } = this.#deps;
    for (let done = 0, keysRead = this.#keysRead; ; done++) {
      // This also comes before the first partition, so that the caller can go on. Reading many small partitions must not block
      // the node. A node that joins has thousands of empty ones, and it cannot be compared with before they are read.
      if (done % emptyPerTick === 0 || this.#keysRead > keysRead) {
        keysRead = this.#keysRead;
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
        if (!this.#stopped && held !== undefined) await this.#rebuild(held);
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
    if (await this.#isBeyondDoubt(held)) return;
    await held.emptying;
    const rebuild = new TreeRebuild(held.id, this.#rebuildDeps, {
      treeCount: this.replications.length,
      partitions: this.#options.partitions,
    });
    held.rebuild = rebuild;
    // If a new map makes this reading useless, the map puts the partition into the queue again, provided that this node still
    // holds it.
    const isOver = (): boolean => this.#stopped || held.rebuild !== rebuild;
    try {
      if (!(await rebuild.run(isOver)) || isOver()) return;
    } finally {
      held.rebuild = undefined;
    }
    this.#rebuilt++;
    this.#keysRead += rebuild.keys;
    held.damaged = rebuild.damaged;
    const { trees } = rebuild;
    if (!held.built) {
      this.#held.complete(held, trees);
      return;
    }
    if (held.trees.every((tree, at) => tree.equals(trees[at] as PartitionTree))) return;
    if (held.stored) this.#forget(held);
    assignAll(held.trees, trees);
    this.#repaired++;
    this.#deps.onRepaired(held.id);
  }

  /**
   * Whether the partition does not have to be read, because only some buckets were doubted and none of them has a record there.
   */
  async #isBeyondDoubt(held: HeldPartition): Promise<boolean> {
    const { doubted } = held;
    if (!held.built || doubted.length === 0) return false;
    const isWrong = await hasRecordsOf(this.#deps, held.id, doubted);
    // Another map came meanwhile. It has put the partition into the queue again if there is anything to do.
    if (this.#held.of(held.id) !== held || held.doubted !== doubted) return true;
    // A change during the search may have made the trees wrong.
    if (isWrong) held.built = false;
    if (held.built) this.#held.complete(held);
    return held.built;
  }

  #rebuildNext(): void {
    const { all } = this.#held;
    if (this.#queue.size > 0 || all.length === 0) return;
    const held = all[this.#nextRound % all.length];
    this.#nextRound = (this.#nextRound + 1) % all.length;
    if (held !== undefined) this.#enqueue(held.id);
  }

  /** Removes the stored copy. Nothing that is queued later can reach the disk without this removal. */
  #forget(held: HeldPartition): void {
    held.stored = false;
    this.#deps.store.remove(held.id).catch(this.#deps.onError);
  }
}
