/** How a node copies whole partitions from other owners. Part of the composition root. */

import type { Config } from '../../config/config.ts';
import { copySources } from '../../core/cluster-map/copy-sources.ts';
import { isAwaitingVote } from '../../core/cluster-map/voting-stores.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import { keyRanges } from '../../core/layout/bucket-ranges.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import { leafOf } from '../../core/repair/merkle-tree.ts';
import type { Peers } from '../../membership/peers.ts';
import type { PeerCallHandlers } from '../../peer-link/served-calls.ts';
import {
  CopiedRecords,
  type CopiedRecordsDependencies,
} from '../../reconfiguration/rebalance/copied-records.ts';
import { CopyPace } from '../../reconfiguration/rebalance/copy-pace.ts';
import {
  type CopyCounts,
  copyPartitions,
  type ReadRange,
} from '../../reconfiguration/rebalance/partition-copy.ts';
import { rangeCalls } from '../../reconfiguration/rebalance/range-calls.ts';
import type { Foundation } from '../foundation.ts';
import type { ReplicaParts } from './wire-replica.ts';

export interface WantedCopy {
  /** The partitions to copy. Those that are done are removed. */
  readonly missing: Set<PartitionId>;
  /** Updated meanwhile. */
  readonly counts: CopyCounts;
  /** For each class of buckets that is wanted of a partition, the nodes that hold it. */
  readonly ownersOf: (partition: PartitionId) => readonly (readonly NodeId[])[];
  /** See `CopyPaceOptions`. */
  readonly isUrgent: boolean;
  readonly isStopped: () => boolean;
}

/** Resolves with whether all partitions are done. Rejects with EngineError. */
export type CopyPartitions = (wanted: WantedCopy) => Promise<boolean>;

/** Bytes of records in one answer. */
const rangeBytes = 64 * 1024;
/** About this many records are in one answer. */
const recordsOfRange = 256;
const rangeTimeoutMs = 10_000;

export function wirePartitionCopy(
  { env, layout, background, keyHash64 }: Foundation,
  { replica: { records, trees }, peers }: { readonly replica: ReplicaParts; readonly peers: Peers },
  { background: { keysPerSecond } }: Config,
): CopyPartitions {
  const readRange: ReadRange = (source, partition, after) =>
    new Promise((resolve) => {
      const call = { $case: 'readRange', value: { partition, after, bytesMax: rangeBytes } } as const;
      peers.background(source).call(call, rangeTimeoutMs, (outcome) => {
        const isRead = outcome.kind === 'reply' && outcome.reply.$case === 'recordRange';
        resolve(isRead ? outcome.reply.value : undefined);
      });
    });
  const reachable = {
    isUp: (node: NodeId): boolean => peers.isUp(node),
    latencyMs: (node: NodeId): number => peers.latencyMs(node),
  };
  const storing: CopiedRecordsDependencies = {
    treeOf: (partition, recordKey) => {
      const ownerClass = layout.ownerClassOf(bucketNameOf(recordKey)) ?? 0;
      const tree = trees.treesOf(partition)?.[trees.replications.indexOf(ownerClass)];
      return tree && { tree, leaf: leafOf(keyHash64(recordKey), layout.partitions) };
    },
    queue: (recordKey, record, isNew) =>
      records.queueMerge(recordKey, record, { sync: false, restoreCorrupt: true, unread: true, isNew }),
    queueNew: (recordKey, record) => records.queueNew(recordKey, record),
  };
  // The trees of a partition are made by reading it. If that happened after the copy, all that was copied would have to be read
  // again.
  const prepare = async (partition: PartitionId): Promise<void> => {
    if (trees.treesOf(partition) === undefined) await trees.rebuild(partition);
  };
  return ({ missing, counts, ownersOf, isUrgent, isStopped }) => {
    const clientCalls = (): number => peers.clientCallsServed;
    const pace = new CopyPace({ env, clientCalls, isStopped }, { keysPerSecond, isUrgent });
    return copyPartitions(
      {
        prepare,
        readRange,
        copiedOf: (partition) => new CopiedRecords(storing, partition),
        sourcesOf: (partition) => copySources(ownersOf(partition), reachable, partition),
        throttle: background.throttle('rebuild'),
        nextTurn: (count) => pace.nextTurn(count),
        isStopped,
      },
      missing,
      counts,
    );
  };
}

/** The answering side. */
export function partitionCopyCalls(
  { layout }: Foundation,
  { store }: ReplicaParts,
): Required<Pick<PeerCallHandlers, 'readRange'>> {
  const isWanted = (node: NodeId, bucket: string, partition: PartitionId): boolean => {
    const ownerClass = layout.ownerClassOf(bucket);
    if (ownerClass === undefined) return false;
    if (layout.isComing(ownerClass, partition, node)) return true;
    return (
      layout.buckets.get(bucket)?.conflictPolicy === 'linearizable' &&
      isAwaitingVote(layout.map, node) &&
      layout.placementFor(ownerClass).isReplica(partition, node)
    );
  };
  return rangeCalls({
    async *blocks(partition, from, node) {
      const ranges = keyRanges(layout.buckets.keys(), (bucket) => isWanted(node, bucket, partition), from);
      for (const range of ranges) yield* store.records.blocksWithin([partition], range, recordsOfRange);
    },
    isWanted: (node, recordKey, partition) => isWanted(node, bucketNameOf(recordKey), partition),
  });
}
