/** The parts of one replica's Merkle trees that a comparison reads. */

import type { NodeId, PartitionId } from '../../core/identity.ts';
import type { TreeLevel } from '../../core/repair/merkle-tree.ts';
import type { LeafListing } from './leaf-listing.ts';

/**
 * Which partitions a comparison covers.
 *
 * - `owned`: those that both nodes own.
 * - `held`: those that the peer owns and that this node owns, will get, or has to hand over. A node compares these during a
 *   change of owners. Any other comparison would give back to a node what it has just handed over.
 * - `held-by-peer`: the same with the roles exchanged.
 */
export type ComparedScope = 'owned' | 'held' | 'held-by-peer';

/** `ReplicaTrees` in production. */
export interface ComparedTrees {
  /** The different N of the buckets, ascending. They are compared one after another. */
  readonly replications: readonly number[];

  /** Whether the trees of this replication are complete. Until then they are being built from the disk and cannot be compared. */
  ready(replication: number): boolean;

  /**
   * The partitions that this node and `peer` share, ascending. Under one cluster map this is always the same array, and equal on
   * both nodes. Empty for an unknown peer or replication.
   */
  sharedPartitions(peer: NodeId, replication: number, scope: ComparedScope): readonly PartitionId[];

  /**
   * The hashes of one level of the tree over the shared partitions, 8 bytes each (see `treeHashes`). `parents`: none at levels 0
   * and 1, group numbers at level 2, partition numbers at level 3, strictly ascending, at most 1,024. `undefined`: the trees are
   * not ready, or the question is invalid. The hashes include every write that this replica has accepted, even if it is still on
   * its way to the disk.
   */
  hashes(
    peer: NodeId,
    replication: number,
    scope: ComparedScope,
    level: TreeLevel,
    parents: readonly number[],
  ): Uint8Array | undefined;

  /**
   * The keys under some leaves and the digests of their records. They are read in one walk over the whole partition, after the
   * record key `after` (empty: from the first), at most `limit` of them. Aged deletions are left out. Rejects with EngineError.
   */
  leafEntries(
    replication: number,
    partition: PartitionId,
    leaves: readonly number[],
    after: Uint8Array,
    limit: number,
  ): Promise<LeafListing>;

  /** Reads a partition again and corrects its trees, while writes go on. Rejects with EngineError. */
  rebuild(partition: PartitionId): Promise<void>;
}
