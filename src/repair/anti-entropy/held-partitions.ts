/**
 * Holds the Merkle trees of the partitions that this node stores under the current cluster map. When the map changes, partitions
 * that remain on this node keep their trees, because rebuilding the trees would block anti-entropy.
 */

import { isDeepStrictEqual } from 'node:util';
import type { NodeContext } from '../../context/node-context.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import { inBoth } from '../../core/layout/partition-lists.ts';
import { PartitionTree, type PartitionTrees, TreeTable } from '../../core/merkle-tree.ts';
import { BucketTrees } from './bucket-trees.ts';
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
  /** Buckets that have moved to another tree. Their records in this partition, if any, are still hashed into the old tree. */
  doubted: readonly string[];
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

/** The effect of a new map on the stored trees. */
export interface HeldChange {
  /** The partitions that this node no longer holds. */
  readonly gone: readonly HeldPartition[];
  /** True if the stored trees were built with a different mapping from buckets to trees. */
  readonly areRulesNew: boolean;
}

export class HeldPartitions {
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

  constructor(dependencies: HeldPartitionsDependencies) {
    this.#deps = dependencies;
    this.#buckets = new BucketTrees(new Map(), dependencies.layout.hash64);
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
        return held !== undefined && !isComplete(held);
      },
    };
  }

  /** Whether the given tree is complete in every partition. */
  isReady(tree: number): boolean {
    return this.#incomplete[tree] === 0;
  }

  /** Marks a partition's trees as complete, first overwriting them with `trees` if given. */
  complete(held: HeldPartition, trees: readonly PartitionTree[] = held.trees): void {
    const wasComplete = isComplete(held);
    if (trees !== held.trees) assignAll(held.trees, trees);
    held.built = true;
    held.doubted = [];
    if (wasComplete) return;
    for (const tree of held.replicaIn) this.#incomplete[tree] = (this.#incomplete[tree] as number) - 1;
  }

  /** Marks a partition's trees as incomplete until they are rebuilt. */
  invalidate(held: HeldPartition): void {
    if (isComplete(held))
      for (const tree of held.replicaIn) this.#incomplete[tree] = (this.#incomplete[tree] as number) + 1;
    held.built = false;
  }

  /** Clears the partition's trees for these owner classes. */
  empty({ trees }: HeldPartition, ownerClasses: readonly number[]): void {
    for (const ownerClass of ownerClasses) {
      const tree = this.#buckets.ofClass(ownerClass);
      if (tree !== undefined) trees[tree]?.assign(new PartitionTree());
    }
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

  /** Applies the current cluster map. */
  follow(): HeldChange {
    const [buckets, byId, all, lists] = [this.#buckets, this.#byId, this.#all, this.#lists];
    const { self, layout } = this.#deps;
    this.#buckets = new BucketTrees(layout.classes, layout.hash64);
    this.#lists = this.#buckets.ownerClasses.map((ownerClass) => layout.heldPartitions(ownerClass, self));
    this.#shared.clear();
    const doubted = this.#buckets.differingFrom(buckets);
    // Fast path: most new maps only advance the phase of a membership change, and client requests are blocked while this runs.
    if (doubted.length === 0 && isDeepStrictEqual(this.#lists, lists))
      return { gone: [], areRulesNew: false };
    this.#byId = this.#heldNow(byId);
    this.#all = this.#byId.filter((held) => held !== undefined);
    const gone = all.filter(({ id }) => this.#byId[id] === undefined);
    for (const held of gone) cancelRebuild(held);
    this.#migrateTrees(buckets, byId);
    for (const held of doubted.length === 0 ? [] : this.#all) {
      held.doubted = [...new Set([...held.doubted, ...doubted])];
      cancelRebuild(held);
    }
    this.#incomplete = this.#buckets.ownerClasses.map(
      (_, tree) => this.#all.filter((held) => held.replicaIn.includes(tree) && !isComplete(held)).length,
    );
    return { gone, areRulesNew: doubted.length > 0 };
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
    doubted: [],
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

/** Whether every record in the partition is included in the correct tree. */
export function isComplete({ built, doubted }: HeldPartition): boolean {
  return built && doubted.length === 0;
}

export function assignAll(trees: readonly PartitionTree[], others: readonly PartitionTree[]): void {
  for (const [at, tree] of trees.entries()) tree.assign(others[at] as PartitionTree);
}
