/**
 * The partitions of which a node keeps Merkle trees, and these trees, under the present cluster map. When the map changes, the
 * trees of partitions that stay are kept, because reading them again would stop comparisons for as long as that takes.
 */

import type { NodeId, PartitionId } from '../../core/identity.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import { inBoth } from '../../core/layout/partition-lists.ts';
import type { Hash64 } from '../../core/layout/token.ts';
import { PartitionTree, type PartitionTrees, TreeTable } from '../../core/repair/merkle-tree.ts';
import { BucketTrees } from './bucket-trees.ts';
import type { TreeRebuild } from './tree-rebuild.ts';

/**
 * Which partitions a comparison covers.
 *
 * - `owned`: those that both nodes own.
 * - `held`: those that the peer owns and that this node owns, will get, or has to hand over. A node compares these during a
 *   change of owners. Any other comparison would give back to a node what it has just handed over.
 * - `held-by-peer`: the same with the roles exchanged.
 */
export type ComparedScope = 'owned' | 'held' | 'held-by-peer';

/** The trees of one partition. */
export interface HeldPartition {
  readonly id: PartitionId;
  /** The trees that this node has to keep complete: those with a replication for which it holds the partition. */
  replicaIn: readonly number[];
  /** One for each replication. */
  trees: readonly PartitionTree[];
  /** The index of this partition in the tables. */
  slot: number;
  /** All records were read, and every change since then was applied. */
  built: boolean;
  /** Buckets whose records, if there are any, the trees count in the wrong place. */
  doubted: readonly string[];
  /** A copy of the trees is stored, or queued for the disk. */
  stored: boolean;
  /** The number of the last look for quiet partitions before the last change. */
  changedAt: number;
  /** Some of what the trees count may not be on stable storage. */
  unsynced: boolean;
  /** The keys of the records that were damaged when the partition was last read: see `TreeRebuild`. */
  damaged: ReadonlySet<string> | undefined;
  /** The partition is being read. If this is another object by then, the reading is outdated. */
  rebuild: TreeRebuild | undefined;
  /** Resolves when the records that are being dropped are gone. */
  emptying: Promise<void> | undefined;
}

export interface HeldPartitionsDependencies {
  readonly self: NodeId;
  readonly hash64: Hash64;
  /** The owner class of each bucket. */
  readonly buckets: ReadonlyMap<string, OwnerClass>;
  /** The partitions of which a node owns a copy, will get one, or still has to hand one over, ascending. */
  readonly heldPartitions: (ownerClass: OwnerClass, node: NodeId) => readonly PartitionId[];
  /** The partitions that a node owns now, ascending. */
  readonly ownedPartitions: (ownerClass: OwnerClass, node: NodeId) => readonly PartitionId[];
}

/** What a new map means for stored copies of trees. */
export interface HeldChange {
  /** Partitions that this node holds no more. */
  readonly gone: readonly HeldPartition[];
  /** Whether the stored trees were made under other rules. */
  readonly areRulesNew: boolean;
}

export class HeldPartitions {
  readonly #deps: HeldPartitionsDependencies;
  #buckets: BucketTrees;
  /** For each tree, the partitions from which `#byId` was made. */
  #lists: readonly (readonly PartitionId[])[] = [];
  /** By partition. */
  #byId: readonly (HeldPartition | undefined)[] = [];
  #all: readonly HeldPartition[] = [];
  /** By tree. */
  #tables: readonly TreeTable[] = [];
  /** For each partition, its index in the tables. Below 0: this node does not hold it. */
  #slotOf: Int32Array = new Int32Array(0);
  /** The number of incomplete partitions of each tree. */
  #incomplete: number[] = [];
  readonly #shared = new Map<string, readonly PartitionId[]>();

  constructor(dependencies: HeldPartitionsDependencies) {
    this.#deps = dependencies;
    this.#buckets = new BucketTrees(new Map(), dependencies.hash64);
    this.follow();
  }

  /** Which tree a record belongs to. */
  get buckets(): BucketTrees {
    return this.#buckets;
  }

  /** In ascending order. */
  get all(): readonly HeldPartition[] {
    return this.#all;
  }

  /** `undefined`: this node does not hold it. */
  of(partition: PartitionId): HeldPartition | undefined {
    return this.#byId[partition];
  }

  /** The leaves of a tree, by the slots of the partitions. */
  table(tree: number): TreeTable {
    return this.#tables[tree] as TreeTable;
  }

  /** One tree of every partition, to be compared. */
  treesOf(tree: number): PartitionTrees {
    return {
      of: (partition) => this.#byId[partition]?.trees[tree],
      hashOfAll: (partitions) => this.table(tree).hashOfAll(partitions, this.#slotOf),
    };
  }

  /** Whether all partitions of a tree are complete. */
  isReady(tree: number): boolean {
    return this.#incomplete[tree] === 0;
  }

  /** Marks all trees of a partition as correct from now on, either as they are or as in `trees`. */
  complete(held: HeldPartition, trees: readonly PartitionTree[] = held.trees): void {
    const wasComplete = isComplete(held);
    if (trees !== held.trees) assignAll(held.trees, trees);
    held.built = true;
    held.doubted = [];
    if (wasComplete) return;
    for (const tree of held.replicaIn) this.#incomplete[tree] = (this.#incomplete[tree] as number) - 1;
  }

  /** Notes that nothing is left of the buckets of these owner classes. */
  empty({ trees }: HeldPartition, ownerClasses: readonly number[]): void {
    for (const ownerClass of ownerClasses) {
      const tree = this.#buckets.ofClass(ownerClass);
      if (tree !== undefined) trees[tree]?.assign(new PartitionTree());
    }
  }

  /** The partitions that this node shares with another one, ascending. Under one map this is always the same array. */
  sharedWith(peer: NodeId, ownerClass: OwnerClass, scope: ComparedScope): readonly PartitionId[] {
    const tree = this.#buckets.ofClass(ownerClass);
    const { self, heldPartitions, ownedPartitions } = this.#deps;
    if (tree === undefined || peer === self) return [];
    const name = `${ownerClass} ${scope} ${peer}`;
    let shared = this.#shared.get(name);
    if (shared === undefined) {
      const own = (scope === 'held' ? heldPartitions : ownedPartitions)(ownerClass, self);
      const theirs = (scope === 'held-by-peer' ? heldPartitions : ownedPartitions)(ownerClass, peer);
      shared = inBoth(own, theirs);
      // Only members hold anything, so their number limits the size.
      if (theirs.length > 0) this.#shared.set(name, shared);
    }
    return shared;
  }

  /** Takes over the map as it is now. */
  follow(): HeldChange {
    const [buckets, byId, all, lists] = [this.#buckets, this.#byId, this.#all, this.#lists];
    const { self, heldPartitions } = this.#deps;
    this.#buckets = new BucketTrees(this.#deps.buckets, this.#deps.hash64);
    this.#lists = this.#buckets.ownerClasses.map((ownerClass) => heldPartitions(ownerClass, self));
    this.#shared.clear();
    const doubted = this.#buckets.differingFrom(buckets);
    // Most new maps change neither, because they only begin the next step of a change. Clients wait meanwhile, so this has to be
    // fast.
    if (doubted.length === 0 && areEqual(this.#lists, lists)) return { gone: [], areRulesNew: false };
    this.#byId = this.#heldNow(byId);
    this.#all = this.#byId.filter((held) => held !== undefined);
    const gone = all.filter(({ id }) => this.#byId[id] === undefined);
    for (const held of gone) held.rebuild = undefined;
    this.#takeTreesAlong(buckets, byId);
    for (const held of doubted.length === 0 ? [] : this.#all) {
      held.doubted = [...new Set([...held.doubted, ...doubted])];
      held.rebuild = undefined;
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

  /** Makes new tables, and copies into them the trees of the partitions that stay. */
  #takeTreesAlong(bucketsBefore: BucketTrees, before: readonly (HeldPartition | undefined)[]): void {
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

/** Fills a table from the former one. Neighbouring partitions are copied together, and nearly all still are neighbours. */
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

function areEqual(
  lists: readonly (readonly PartitionId[])[],
  others: readonly (readonly PartitionId[])[],
): boolean {
  return (
    lists.length === others.length &&
    lists.every((list, at) => {
      const other = others[at] as readonly PartitionId[];
      return list.length === other.length && list.every((partition, place) => partition === other[place]);
    })
  );
}

/** The state before anything is read or written. */
function emptyPartition(id: PartitionId): HeldPartition {
  return {
    id,
    replicaIn: [],
    trees: [],
    slot: 0,
    built: false,
    doubted: [],
    stored: false,
    // Before the first look, so that a partition that is never written is quiet from the start.
    changedAt: -1,
    // What an earlier run wrote may have reached only the operating system.
    unsynced: true,
    damaged: undefined,
    rebuild: undefined,
    emptying: undefined,
  };
}

/** Whether the trees count every record in the right place. */
export function isComplete({ built, doubted }: HeldPartition): boolean {
  return built && doubted.length === 0;
}

/** Copies the contents of `others` into `trees`. */
export function assignAll(trees: readonly PartitionTree[], others: readonly PartitionTree[]): void {
  for (const [at, tree] of trees.entries()) tree.assign(others[at] as PartitionTree);
}
