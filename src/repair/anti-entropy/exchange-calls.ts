/**
 * What peers ask of this node in a comparison: hashes of its trees, lists of keys under leaves, and to make everything durable.
 */

import { type NodeId, nodeId, type PartitionId } from '../../core/identity.ts';
import type { ToldStore } from '../../core/repair/complete-history.ts';
import { leavesPerPartition, type TreeLevel } from '../../core/repair/merkle-tree.ts';
import { type ListLeaf, ReplicaError_Kind, type ToldPromise } from '../../gen/kindred/peer/v1/peer.ts';
import { type ReplyBody, replicaError } from '../../peer-link/peer-calls.ts';
import type { PeerCallHandlers } from '../../peer-link/served-calls.ts';
import type { ComparedScope, ComparedTrees } from './compared-trees.ts';
import type { CollectionHistory, PeerPlace } from './exchange-peer.ts';
import type { LeafEntry } from './leaf-listing.ts';

export interface ExchangeCallsDependencies {
  readonly trees: Pick<ComparedTrees, 'ready' | 'sharedPartitions' | 'hashes' | 'leafEntries'>;
  /** Whether this node copies its records in blocks now, which costs less than a comparison. Default: no. */
  readonly isFilling?: () => boolean;
  /** Brings everything that was written so far to stable storage, then stores a greater time mark, and resolves with that. */
  readonly settle: () => Promise<number>;
  /** What the caller has to know about deletions that were collected here: see tombstones/collection-handover.ts. */
  readonly historyFor: (caller: NodeId, replication: number) => CollectionHistory;
  /**
   * What this node has promised to leaders of linearizable keys, for a caller that will vote in its place or beside it. Default:
   * nothing.
   */
  readonly promisesFor?: (caller: NodeId, replication: number) => readonly ToldPromise[];
  /** The position of this node's log of changes up to which everything is on the disk. Default: there is no log. */
  readonly logPlace?: () => PeerPlace | undefined;
  /** What the caller has to know before it closes epochs: see core/repair/complete-history.ts. */
  readonly told: () => ToldStore;
}

/** The most keys in one listing. */
const limitMax = 10_000;
const nothing = new Uint8Array(0);

/** The handlers of the calls that a comparison consists of. */
export function exchangeCalls({
  trees,
  isFilling,
  settle,
  historyFor,
  promisesFor,
  told,
  logPlace,
}: ExchangeCallsDependencies): Pick<PeerCallHandlers, 'readTree' | 'listLeaf' | 'endComparison'> {
  return {
    readTree: ({ replication, level, parents, changing }, { node }) => {
      if (!trees.ready(replication) || isFilling?.() === true)
        return { $case: 'treeHashes', value: { ready: false, hashes: nothing } };
      // Read before the trees are.
      const place = level === 0 ? logPlace?.() : undefined;
      const hashes =
        level <= 3
          ? trees.hashes(nodeId(node), replication, scopeOf(changing), level as TreeLevel, parents)
          : undefined;
      if (hashes === undefined) {
        return replicaError(ReplicaError_Kind.KIND_INVALID, `no such nodes at level ${level} of the tree`);
      }
      const told = place && { log: place.log, logPosition: place.position };
      return { $case: 'treeHashes', value: { ready: true, hashes, ...told } };
    },

    listLeaf: (call, { node }) => {
      const wrong = wrongListing(call, nodeId(node), trees);
      if (wrong !== undefined) return replicaError(ReplicaError_Kind.KIND_INVALID, wrong);
      const { replication, partition, leaves, after, limit } = call;
      return (
        trees
          // Copied, because the bytes of a call are part of its frame, which may be used again while the disk is read.
          .leafEntries(replication, partition as PartitionId, leaves, after.slice(), limit)
          .then(
            ({ entries, more }): ReplyBody => ({
              $case: 'leafEntries',
              value: { entries: entries.map(wireEntry), more },
            }),
          )
      );
    },

    endComparison: ({ replication }, { node }) =>
      settle().then((storedMark): ReplyBody => {
        const history = historyFor(nodeId(node), replication);
        const collected = history.collected.map(({ partition, diedMicros }) => ({
          partition,
          diedAt: diedMicros,
        }));
        const fences = history.fences.map((fence) => ({
          nodeId: fence.node,
          mark: fence.mark,
          ...fence.process,
        }));
        const promises = [...(promisesFor?.(nodeId(node), replication) ?? [])];
        return { $case: 'comparisonEnded', value: { storedMark, collected, fences, promises, ...told() } };
      }),
  };
}

function scopeOf(changing: boolean): ComparedScope {
  return changing ? 'held-by-peer' : 'owned';
}

function wrongListing(
  { replication, partition, leaves, limit, changing }: ListLeaf,
  caller: NodeId,
  trees: Pick<ComparedTrees, 'sharedPartitions'>,
): string | undefined {
  if (limit < 1 || limit > limitMax) return `a listing has 1 to ${limitMax} keys, and not ${limit}`;
  const ascending = leaves.every((leaf, index) => index === 0 || leaf > (leaves[index - 1] as number));
  if (leaves.length === 0 || !ascending || (leaves.at(-1) as number) >= leavesPerPartition) {
    return `leaves are numbers below ${leavesPerPartition}, ascending`;
  }
  if (!trees.sharedPartitions(caller, replication, scopeOf(changing)).includes(partition as PartitionId))
    return `${caller} and this node do not share partition ${partition}`;
  return undefined;
}

function wireEntry({ recordKey, digest }: LeafEntry): { key: Uint8Array; digest: Uint8Array } {
  return { key: recordKey, digest: digest === 'damaged' ? nothing : digest };
}
