/** Builds both sides of a scan: the replica that lists its records, and the coordinator. */

import type { NodeContext } from '../context/node-context.ts';
import { crc32 } from '../env/crc32.ts';
import { digest64 } from '../env/xxhash.ts';
import type { LinearizableParts } from '../linearizable/build-linearizable.ts';
import type { ClusterState, Membership } from '../membership/build-membership.ts';
import type { LocalRepair, Tracking } from '../repair/build-repair.ts';
import type { RecordAccess, ReplicaParts } from '../replica/build-replica.ts';
import type { ScanDependencies } from './api/scan-stream.ts';
import { bucketScan } from './bucket-scan.ts';
import { scanTokenForm } from './core/resume-token.ts';
import { StreamTokens } from './core/stream-tokens.ts';
import { type KeyPageCalls, keyPageCalls } from './key-page-calls.ts';
import { KeyPages } from './key-pages.ts';
import { occupiedBlocks } from './occupied-blocks.ts';
import { type PageCalls, pageCalls } from './page-calls.ts';
import { PartitionPages, storedRoots } from './partition-pages.ts';

export interface ScanParts {
  readonly scans: ScanDependencies;
  readonly scanCalls: PageCalls & KeyPageCalls;
  readonly partitionPages: PartitionPages;
}

export function buildScans(
  node: NodeContext &
    ClusterState &
    ReplicaParts &
    RecordAccess &
    Tracking &
    LocalRepair &
    Membership &
    LinearizableParts,
): ScanParts {
  const { env, layout, store } = node;
  const { partitions } = layout;
  const throttle = node.background.throttleWhileUsed('scan');
  const occupied = occupiedBlocks(store.records, node.trees);
  const pages = new PartitionPages({
    env,
    clusterTime: node.clusterTime,
    // The pages that a backup copies don't rely on the record counts.
    blocks: (listed, range, expected, isCompared) =>
      (isCompared ? occupied : store.records).blocksWithin(listed, range, expected),
    awaitJournal: (request) => node.unfinished.beforePage(request),
    rootsOf: (ownerClass) =>
      storedRoots(node.replica.pending, node.unfinished.partitionsOf(ownerClass), node.trees, ownerClass),
    throttle,
    storeState: node.storeState,
  });
  const keyPages = new KeyPages({
    ...node,
    partitions,
    index: store.keyIndex,
    records: store.records,
    cache: node.recordCache,
    throttle,
  });
  const scanBucket = bucketScan({
    ...node,
    voters: node.owners,
    store: store.identity.replicaId,
    pages,
    keyPages,
    throttle,
  });
  const clusterId = new TextEncoder().encode(node.config.cluster.id);
  const resumeTokens = new StreamTokens(scanTokenForm(partitions), clusterId, digest64, crc32);
  const scans = { scanBucket, resumeTokens, partitions };
  const scanCalls = { ...pageCalls(pages, layout), ...keyPageCalls(keyPages, layout) };
  return { scans, scanCalls, partitionPages: pages };
}
