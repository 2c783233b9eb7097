/**
 * The trees of one partition that a node holds, and their state. The node owns a copy, will get one, or still has to hand one
 * over.
 */

import type { PartitionId } from '../../core/identity.ts';
import type { PartitionTree } from '../../core/repair/merkle-tree.ts';
import type { TreeRebuild } from './tree-rebuild.ts';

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

/** The state before anything is read or written. */
export function emptyPartition(id: PartitionId): HeldPartition {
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

/** Whether the trees can be stored as they are: nothing has changed them since this look, and they are not stored yet. */
export function isQuiet(held: HeldPartition, look: number): boolean {
  return isComplete(held) && !held.stored && held.changedAt <= look && held.emptying === undefined;
}

/** Copies the contents of `others` into `trees`. */
export function assignAll(trees: readonly PartitionTree[], others: readonly PartitionTree[]): void {
  for (const [at, tree] of trees.entries()) tree.assign(others[at] as PartitionTree);
}
