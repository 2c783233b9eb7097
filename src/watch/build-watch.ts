/** Builds the change feed that other nodes follow, and the watch service for clients. */

import { planWatches } from '../config/memory-budget.ts';
import type { NodeContext } from '../context/node-context.ts';
import type { CoordinatorFeature } from '../coordinator/build-coordinator.ts';
import type { NodeId } from '../core/identity.ts';
import { crc32 } from '../env/crc32.ts';
import { digest64 } from '../env/xxhash.ts';
import type { Service } from '../grpc-server/service.ts';
import type { LinearizableParts } from '../linearizable/build-linearizable.ts';
import type { ClusterState, Membership } from '../membership/build-membership.ts';
import type { AntiEntropyParts, LocalRepair, Tracking } from '../repair/build-repair.ts';
import type { RecordAccess, ReplicaParts } from '../replica/build-replica.ts';
import type { ScanParts } from '../scan/build-scan.ts';
import { StreamTokens } from '../scan/core/stream-tokens.ts';
import { occupiedBlocks } from '../scan/occupied-blocks.ts';
import { OwnPages, PeerPages } from '../scan/page-calls.ts';
import { watchService } from './api/watch-service.ts';
import { readFromLeader, unlessFailed } from './api/watched-reads.ts';
import { ChangeFeed, showRecords } from './change-feed.ts';
import { ChangeFilter } from './change-filter.ts';
import { watchTokenForm } from './core/resume-point.ts';
import { askReplica, type FollowCalls, followCalls } from './follow-calls.ts';
import { FollowedShares, watchedLayout } from './followed-share.ts';
import { SettledChanges } from './settled-changes.ts';
import { WatchHub } from './watch-hub.ts';
import type { WatchDependencies } from './watcher.ts';

export interface ChangeFeedParts {
  readonly changeFeed: ChangeFeed;
}

export interface WatchParts {
  readonly watches: Service;
  readonly watchCalls: FollowCalls;
}

type Watched = NodeContext & ClusterState & ReplicaParts & RecordAccess & LinearizableParts;

/** The feed sets `events.watcher` only while it keeps a log. */
export function buildChangeFeed(
  node: Watched,
  events: { watcher: ChangeFilter['changed'] | undefined },
): ChangeFeedParts {
  const { config, env, layout, clock } = node;
  const reader = { keyOperations: node.keyCoordinator, tokens: node.tokens };
  const filter = new ChangeFilter({
    timers: env.timers,
    log: (place, wasCorrupt) => feed.changed(place, wasCorrupt),
    async read(recordKey) {
      const bucket = layout.bucketOf(recordKey);
      if (bucket?.conflictPolicy !== 'linearizable') return true;
      const deadlineMs = env.clock.monotonicMs() + config.timeouts.requestMs;
      return (
        (await unlessFailed(readFromLeader(reader, { bucket, recordKey }, true, deadlineMs))) !== undefined
      );
    },
    onError: node.reportIncident,
  });
  // The hybrid clock may restart below the watermark.
  let logName = node.store.identity.openedAtMark;
  const feed: ChangeFeed = new ChangeFeed(
    {
      env,
      clusterTime: node.clusterTime,
      layout: watchedLayout(layout),
      shown: showRecords(layout, node.records),
      storing: (recordKey) => node.replica.pending.storing(recordKey),
      written: () => node.store.written(),
      nextName: () => {
        // A timestamp from a clock that no peer has confirmed would keep the hybrid clock ahead.
        logName = Math.max(logName + 1, node.clusterTime.isAlone ? 0 : clock.tick(0));
        return logName;
      },
      onKept: (isKept) => {
        events.watcher = isKept ? filter.changed : undefined;
        filter.clear();
      },
    },
    config.watch,
  );
  layout.onChange(() => feed.layoutChanged());
  return { changeFeed: feed };
}

export function buildWatches(
  node: Watched &
    LocalRepair &
    Tracking &
    Membership &
    CoordinatorFeature &
    AntiEntropyParts &
    ChangeFeedParts &
    ScanParts,
): WatchParts {
  const { self, config, env, layout, store, peers, antiEntropy, changeFeed: feed } = node;
  const isUp = (peer: NodeId): boolean => peers.isUp(peer);
  const shared = { env, self, layout: watchedLayout(layout), feed, isUp, storeState: node.storeState };
  const settled = new SettledChanges({
    ...shared,
    log: node.log,
    penaltyMs: (peer) => peers.slow.penaltyMs(peer),
    processOf: (peer) => peers.background(peer).peer,
    pagesOf: (replica) => {
      const { version } = layout;
      const pages =
        replica === self
          ? new OwnPages(node.partitionPages, layout)
          : new PeerPages(peers.background(replica));
      return (request) => pages.read(request, version);
    },
    flush: () => store.flush(),
    repair: (peer, replication, keys) => antiEntropy.compareKeys(peer, replication, keys),
  });
  const shares = new FollowedShares(self, shared.layout);
  const shown = showRecords(layout, node.records);
  const follow = {
    ...shared,
    peers,
    settled,
    shares,
    shown,
    repairLater(recordKey: Uint8Array): void {
      const bucket = layout.bucketOf(recordKey);
      if (bucket !== undefined) node.coordinator.repairLater(bucket, recordKey);
    },
    records: occupiedBlocks(store.records, node.trees),
    index: store.keyIndex,
    unfinished: node.unfinished,
  };
  const watch: WatchDependencies = {
    ...shared,
    ask: (peer, query) => askReplica(follow, peer, query),
    isHung: (peer) =>
      peers.slow.isHung(peer) || node.streamGuard.isStranded(peer) || node.disks.missesWrites(peer),
    onGap: () => node.metrics.watchGaps.add(),
  };
  const clusterId = new TextEncoder().encode(config.cluster.id);
  const watchTokens = new StreamTokens(watchTokenForm, clusterId, digest64, crc32);
  const readers = { keyOperations: node.keyCoordinator, coordination: node.coordinator };
  const hub = new WatchHub(watch);
  layout.onChange(() => hub.poll());
  const open = { count: 0 };
  node.metrics.watches.readWith(() => open.count);
  const onStalled = (): void => node.metrics.stalledWatches.add();
  const watches = watchService(
    { ...node, ...readers, hub, watchTokens, buckets: layout.buckets, open, onStalled },
    { ...config.limits, ...config.timeouts, ...planWatches(config.memory.budgetBytes) },
  );
  return { watches, watchCalls: followCalls(follow) };
}
