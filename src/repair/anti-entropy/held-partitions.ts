/**
 * The partitions of which a node keeps Merkle trees, and these trees, under the present cluster map. When the map changes, the
 * trees of partitions that stay are kept, because reading them again would stop comparisons for as long as that takes.
 */

import type { NodeId, PartitionId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { inBoth } from '../../core/layout/partition-lists.ts';
import type { Hash64 } from '../../core/layout/token.ts';
import { PartitionTree, type PartitionTrees, TreeTable } from '../../core/repair/merkle-tree.ts';
import { BucketTrees } from './bucket-trees.ts';
import type { ComparedScope } from './compared-trees.ts';
import { assignAll, emptyPartition, type HeldPartition, isComplete } from './held-partition.ts';

export interface HeldPartitionsDependencies {
  readonly self: NodeId;
  readonly hash64: Hash64;
  /** All present buckets. */
  readonly buckets: ReadonlyMap<string, Pick<Bucket, 'replication'>>;
  /** The partitions of which a node owns a copy, will get one, or still has to hand one over, ascending. */
  readonly heldPartitions: (replication: number, node: NodeId) => readonly PartitionId[];
  /** The partitions that a node owns now, ascending. */
  readonly ownedPartitions: (replication: number, node: NodeId) => readonly PartitionId[];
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

  /** Notes that nothing is left of the buckets with these replications. */
  empty({ trees }: HeldPartition, replications: readonly number[]): void {
    for (const replication of replications) {
      const tree = this.#buckets.ofReplication(replication);
      if (tree !== undefined) trees[tree]?.assign(new PartitionTree());
    }
  }

  /** The partitions that this node shares with another one, ascending. Under one map this is always the same array. */
  sharedWith(peer: NodeId, replication: number, scope: ComparedScope): readonly PartitionId[] {
    const tree = this.#buckets.ofReplication(replication);
    const { self, heldPartitions, ownedPartitions } = this.#deps;
    if (tree === undefined || peer === self) return [];
    const name = `${replication} ${scope} ${peer}`;
    let shared = this.#shared.get(name);
    if (shared === undefined) {
      const own = (scope === 'held' ? heldPartitions : ownedPartitions)(replication, self);
      const theirs = (scope === 'held-by-peer' ? heldPartitions : ownedPartitions)(replication, peer);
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
    this.#lists = this.#buckets.replications.map((replication) => heldPartitions(replication, self));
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
    this.#incomplete = this.#buckets.replications.map(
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
    const tables = this.#buckets.replications.map(() => new TreeTable(this.#all.length));
    const treesBefore = this.#buckets.replications.map((each) => bucketsBefore.ofReplication(each));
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
