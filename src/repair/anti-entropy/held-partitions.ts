/**
 * Holds the Merkle trees of the partitions that this node stores under the current cluster map. When the map changes, partitions
 * that remain on this node keep their trees, because rebuilding the trees would block anti-entropy.
 */

import { isDeepStrictEqual } from 'node:util';
import type { NodeContext } from '../../context/node-context.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import { inBoth } from '../../core/layout/partition-lists.ts';
import { PartitionTree, type PartitionTrees, type TreeHash, TreeTable } from '../../core/merkle-tree.ts';
import type { CountedBucket, StoredTrees } from '../../storage/stores/tree-store.ts';
import { BucketTrees } from './bucket-trees.ts';
import { type PartitionCounts, RecordCounts } from './record-counts.ts';
import type { TreeRebuild } from './tree-rebuild.ts';

/**
 * The partitions that an exchange covers.
 *
 * - `owned`: the partitions that both nodes own.
 * - `held`: the peer's partitions that this node owns, is gaining or must transfer. This scope is used only in membership changes.
 *   At any other time, it would send a node the data that the node has just transferred.
 * - `held-by-peer`: like `held`, with the roles reversed.
 */
export type ComparedScope = 'owned' | 'held' | 'held-by-peer';

export interface HeldPartition {
  readonly id: PartitionId;
  /**
   * The indexes of the trees to maintain. There is one for each owner class in which this node is a replica
   * of the partition.
   */
  replicaIn: readonly number[];
  /** One tree per owner class. */
  trees: readonly PartitionTree[];
  /** The index of this partition in the tables. */
  slot: number;
  /** True if the trees were built from all of the partition's records, and have been updated with every change since. */
  built: boolean;
  /** True if the trees have been saved to disk, or are queued to be saved. */
  stored: boolean;
  /** The number of periodic idle checks that had run when the partition last changed. */
  changedAt: number;
  /** True if the trees include writes that may not be durable. */
  unsynced: boolean;
  /** The keys of the records that were corrupt at the last rebuild. */
  corrupt: ReadonlySet<string> | undefined;
  /** The rebuild in progress. Use `cancelRebuild` to end it early. */
  rebuild: TreeRebuild | undefined;
  /** Resolves when the records that are being dropped are gone. */
  emptying: Promise<void> | undefined;
}

export function cancelRebuild(held: HeldPartition): void {
  held.rebuild?.cancel();
  held.rebuild = undefined;
}

export type HeldPartitionsDependencies = Pick<NodeContext, 'self' | 'layout'>;

export class HeldPartitions {
  /** Valid for the partitions that are `built`. */
  readonly counts: RecordCounts;
  readonly #deps: HeldPartitionsDependencies;
  #buckets: BucketTrees;
  /** For each tree, the partition list from which `#byId` was built. */
  #lists: readonly (readonly PartitionId[])[] = [];
  #byId: readonly (HeldPartition | undefined)[] = [];
  #all: readonly HeldPartition[] = [];
  /** One table per tree. */
  #tables: readonly TreeTable[] = [];
  /** Each partition's index in the tables, or a negative number if this node doesn't hold it. */
  #slotOf: Int32Array = new Int32Array(0);
  /** For each tree, the number of partitions in which that tree is incomplete. */
  #incomplete: number[] = [];
  readonly #shared = new Map<string, readonly PartitionId[]>();

  constructor(dependencies: HeldPartitionsDependencies, partitions: number) {
    this.counts = new RecordCounts(partitions);
    this.#deps = dependencies;
    this.#buckets = new BucketTrees(new Map());
    this.follow();
  }

  get buckets(): BucketTrees {
    return this.#buckets;
  }

  /** All partitions that this node holds, in ascending order. */
  get all(): readonly HeldPartition[] {
    return this.#all;
  }

  of(partition: PartitionId): HeldPartition | undefined {
    return this.#byId[partition];
  }

  table(tree: number): TreeTable {
    return this.#tables[tree] as TreeTable;
  }

  /** Returns a view of the given tree across all partitions. */
  treesOf(tree: number): PartitionTrees {
    return {
      of: (partition) => this.#byId[partition]?.trees[tree],
      hashOfAll: (partitions) => this.table(tree).hashOfAll(partitions, this.#slotOf),
      isUnbuilt: (partition) => {
        const held = this.#byId[partition];
        return held !== undefined && !held.built;
      },
    };
  }

  /** Returns a lookup of the roots that are complete and not being rebuilt. It is valid until the cluster map changes. */
  rootsOf(ownerClass: OwnerClass): (partition: PartitionId) => TreeHash | undefined {
    const tree = this.#buckets.ofClass(ownerClass);
    const table = tree === undefined ? undefined : this.table(tree);
    return (partition) => {
      const held = this.#byId[partition];
      return held?.built === true && held.rebuild === undefined ? table?.hash(held.slot) : undefined;
    };
  }

  /** Whether the given tree is complete in every partition. */
  isReady(tree: number): boolean {
    return this.#incomplete[tree] === 0;
  }

  /** Returns false only if the partition is known to have no stored or pending record in the bucket. */
  mayHave(partition: PartitionId, bucket: string): boolean {
    const held = this.#byId[partition];
    return held === undefined || !held.built || this.counts.of(bucket, partition) !== 0;
  }

  /** Marks a partition's trees as complete, first overwriting them with `trees` if given. */
  complete(held: HeldPartition, counts: PartitionCounts, trees: readonly PartitionTree[] = held.trees): void {
    if (trees !== held.trees) for (const [at, tree] of trees.entries()) held.trees[at]?.assign(tree);
    this.counts.assign(held.id, counts);
    if (!held.built)
      for (const tree of held.replicaIn) this.#incomplete[tree] = (this.#incomplete[tree] as number) - 1;
    held.built = true;
  }

  /** Marks a partition's trees as incomplete until they are rebuilt. */
  invalidate(held: HeldPartition): void {
    if (held.built)
      for (const tree of held.replicaIn) this.#incomplete[tree] = (this.#incomplete[tree] as number) + 1;
    held.built = false;
  }

  /** Clears the partition's trees and counts for these owner classes. */
  empty({ id, trees }: HeldPartition, ownerClasses: readonly number[]): void {
    for (const ownerClass of ownerClasses) {
      const tree = this.#buckets.ofClass(ownerClass);
      if (tree !== undefined) trees[tree]?.assign(new PartitionTree());
    }
    for (const [name, records] of this.counts.in(id))
      if (ownerClasses.some((each) => each === this.#buckets.classOf(name)))
        this.counts.add(name, id, -records);
  }

  /** Returns the buckets that have records in the partition, and the trees that include them, for `TreeStore.put`. */
  toSave({ id, trees }: HeldPartition): { buckets: CountedBucket[]; trees: PartitionTree[] } {
    const buckets = [...this.counts.in(id)].map(([name, records]) => ({
      name,
      ownerClass: this.#buckets.classOf(name),
      records,
    }));
    return { buckets, trees: this.#treesWith(buckets).map((tree) => trees[tree] as PartitionTree) };
  }

  /** Completes a partition with its saved trees. Returns false if they assign any record to a different tree than this map does. */
  load(held: HeldPartition, { trees, buckets }: StoredTrees): boolean {
    if (
      buckets === undefined ||
      buckets.some(({ name, ownerClass }) => ownerClass !== this.#buckets.classOf(name))
    )
      return false;
    const indexes = this.#treesWith(buckets);
    if (trees?.length !== indexes.length) return false;
    for (const [at, tree] of trees.entries()) held.trees[indexes[at] as number]?.assign(tree);
    this.complete(held, new Map(buckets.map(({ name, records }) => [name, records])));
    return true;
  }

  #treesWith(buckets: readonly CountedBucket[]): readonly number[] {
    const used = new Set(buckets.map(({ ownerClass }) => ownerClass));
    return this.#buckets.ownerClasses.flatMap((ownerClass, tree) => (used.has(ownerClass) ? [tree] : []));
  }

  /** Returns the partitions shared with a peer, in ascending order. The array is cached until the map changes. */
  sharedWith(peer: NodeId, ownerClass: OwnerClass, scope: ComparedScope): readonly PartitionId[] {
    const tree = this.#buckets.ofClass(ownerClass);
    const { self, layout } = this.#deps;
    const partitionsOf = (ownerClass: OwnerClass, node: NodeId, isHeld: boolean): readonly PartitionId[] =>
      isHeld
        ? layout.heldPartitions(ownerClass, node)
        : layout.placementFor(ownerClass).ownedPartitions(node);
    if (tree === undefined || peer === self) return [];
    const name = `${ownerClass} ${scope} ${peer}`;
    let shared = this.#shared.get(name);
    if (shared === undefined) {
      const own = partitionsOf(ownerClass, self, scope === 'held');
      const theirs = partitionsOf(ownerClass, peer, scope === 'held-by-peer');
      shared = inBoth(own, theirs);
      // Cache only nonempty results. Only members hold partitions, so unknown peers can't grow the cache.
      if (theirs.length > 0) this.#shared.set(name, shared);
    }
    return shared;
  }

  /** Applies the current cluster map. Returns the partitions whose trees it has dropped or made incomplete. */
  follow(): readonly HeldPartition[] {
    const [buckets, lists] = [this.#buckets, this.#lists];
    const { self, layout } = this.#deps;
    const deleted = new Map<string, OwnerClass>();
    for (const { name, isGone } of layout.map.deleted ?? []) {
      const ownerClass = buckets.classOf(name);
      if (!isGone && ownerClass !== undefined) deleted.set(name, ownerClass);
    }
    this.#buckets = new BucketTrees(layout.classes, deleted);
    this.#lists = this.#buckets.ownerClasses.map((ownerClass) => layout.heldPartitions(ownerClass, self));
    this.#shared.clear();
    const areTreesSame = isDeepStrictEqual(this.#buckets.ownerClasses, buckets.ownerClasses);
    // Fast path: most new maps move no partitions, and client requests are blocked while this runs.
    const outdated = areTreesSame && isDeepStrictEqual(this.#lists, lists) ? [] : this.#rearrange(buckets);
    const moved = this.#buckets.movedSince(buckets);
    for (const held of areTreesSame && moved.length === 0 ? [] : this.#all) {
      if (!areTreesSame || moved.some((name) => held.rebuild?.counts.has(name))) cancelRebuild(held);
      if (!held.built || !moved.some((name) => this.mayHave(held.id, name))) continue;
      this.invalidate(held);
      outdated.push(held);
    }
    this.counts.prune(layout.classes);
    return outdated;
  }

  /** Applies the new partition lists and owner classes. Returns the partitions that this node no longer holds. */
  #rearrange(bucketsBefore: BucketTrees): HeldPartition[] {
    const [byId, all] = [this.#byId, this.#all];
    this.#byId = this.#heldNow(byId);
    this.#all = this.#byId.filter((held) => held !== undefined);
    const gone = all.filter(({ id }) => this.#byId[id] === undefined);
    for (const held of gone) {
      cancelRebuild(held);
      this.counts.assign(held.id, new Map());
    }
    this.#migrateTrees(bucketsBefore, byId);
    this.#incomplete = this.#buckets.ownerClasses.map(
      (_, tree) => this.#all.filter((held) => held.replicaIn.includes(tree) && !held.built).length,
    );
    return gone;
  }

  #heldNow(before: readonly (HeldPartition | undefined)[]): readonly (HeldPartition | undefined)[] {
    const replicaIn: number[][] = [];
    for (const [tree, list] of this.#lists.entries()) {
      for (const id of list) {
        replicaIn[id] ??= [];
        replicaIn[id].push(tree);
      }
    }
    const byId: (HeldPartition | undefined)[] = [];
    replicaIn.forEach((trees, id) => {
      const held = before[id] ?? emptyPartition(id as PartitionId);
      held.replicaIn = trees;
      byId[id] = held;
    });
    return byId;
  }

  /** Allocates new tables and copies over the trees of the partitions that this node still holds. */
  #migrateTrees(bucketsBefore: BucketTrees, before: readonly (HeldPartition | undefined)[]): void {
    const tablesBefore = this.#tables;
    const tables = this.#buckets.ownerClasses.map(() => new TreeTable(this.#all.length));
    const treesBefore = this.#buckets.ownerClasses.map((each) => bucketsBefore.ofClass(each));
    const wasHeld = ({ id }: HeldPartition): boolean => before[id] !== undefined;
    for (const [tree, table] of tables.entries()) {
      const treeBefore = treesBefore[tree];
      if (treeBefore !== undefined)
        copyRuns(table, tablesBefore[treeBefore] as TreeTable, this.#all, wasHeld);
    }
    this.#slotOf = new Int32Array(this.#byId.length).fill(-1);
    for (const [slot, held] of this.#all.entries()) {
      this.#slotOf[held.id] = slot;
      held.slot = slot;
      held.trees = tables.map((table) => new PartitionTree(table, slot));
    }
    this.#tables = tables;
  }
}

/** Copies trees from the old table to the new one. Adjacent partitions nearly always stay adjacent, so they are copied in runs. */
function copyRuns(
  table: TreeTable,
  tableBefore: TreeTable,
  all: readonly HeldPartition[],
  wasHeld: (held: HeldPartition) => boolean,
): void {
  for (let from = 0; from < all.length; ) {
    const first = all[from] as HeldPartition;
    let to = from + 1;
    if (wasHeld(first)) {
      for (let next = all[to]; next?.slot === first.slot + to - from && wasHeld(next); next = all[to]) to++;
      table.copy(from, tableBefore, first.slot, to - from);
    }
    from = to;
  }
}

function emptyPartition(id: PartitionId): HeldPartition {
  return {
    id,
    replicaIn: [],
    trees: [],
    slot: 0,
    built: false,
    stored: false,
    // The check counter starts at 0, so -1 makes a partition that is never written count as idle from the start.
    changedAt: -1,
    // The previous process's writes may still be only in the page cache.
    unsynced: true,
    corrupt: undefined,
    rebuild: undefined,
    emptying: undefined,
  };
}
