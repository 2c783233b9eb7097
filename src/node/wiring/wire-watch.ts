/** Builds the change feed that other nodes follow, and the watch service for clients. */

import type { Config } from '../../config/config.ts';
import type { NodeId } from '../../core/identity.ts';
import { crc32 } from '../../env/crc32.ts';
import { digest64 } from '../../env/xxhash.ts';
import type { Service } from '../../grpc-server/service.ts';
import type { Peers } from '../../membership/peers.ts';
import type { AntiEntropy } from '../../repair/anti-entropy/anti-entropy.ts';
import { noCounts } from '../../repair/anti-entropy/exchange-run.ts';
import { StreamTokens } from '../../scan/core/stream-tokens.ts';
import { type WatchServiceDependencies, watchService } from '../../watch/api/watch-service.ts';
import { readFromLeader, unlessFailed } from '../../watch/api/watched-reads.ts';
import { ChangeFeed, showRecords } from '../../watch/change-feed.ts';
import { ChangeFilter } from '../../watch/change-filter.ts';
import { watchTokenForm } from '../../watch/core/resume-point.ts';
import { askReplica, type FollowCalls, followCalls } from '../../watch/follow-calls.ts';
import { FollowedShares, watchedLayout } from '../../watch/followed-share.ts';
import { SettledChanges } from '../../watch/settled-changes.ts';
import type { WatchDependencies } from '../../watch/watcher.ts';
import type { Foundation } from '../foundation.ts';
import type { ReplicaParts } from './wire-replica.ts';

export interface FollowedRecords {
  readonly feed: ChangeFeed;
  readonly onEqual: ChangeFeed['comparedWith'];
}

export function wireChangeFeed(
  { env, layout }: Foundation,
  { replica, records, clock, events, store }: ReplicaParts,
  node: Pick<WatchServiceDependencies, 'keyOperations' | 'tokens'> & {
    readonly reportIncident: (error: unknown) => void;
  },
  { watch, timeouts }: Config,
): FollowedRecords {
  const filter = new ChangeFilter({
    timers: env.timers,
    log: (place) => feed.changed(place),
    async read(recordKey) {
      const bucket = layout.bucketOf(recordKey);
      if (bucket?.conflictPolicy !== 'linearizable') return true;
      const deadlineMs = env.clock.monotonicMs() + timeouts.requestMs;
      return (
        (await unlessFailed(readFromLeader(node, { bucket, recordKey }, true, deadlineMs))) !== undefined
      );
    },
    onError: node.reportIncident,
  });
  const feed: ChangeFeed = new ChangeFeed(
    {
      env,
      layout: watchedLayout(layout),
      shown: showRecords(layout, records),
      storing: (recordKey) => replica.pending.storing(recordKey),
      written: () => store.written(),
      nextName: () => clock.tick(0),
      onKept: (isKept) => {
        events.watcher = isKept ? filter.changed : undefined;
        filter.clear();
      },
    },
    watch,
  );
  layout.onChange(() => feed.layoutChanged());
  return { feed, onEqual: (ended, begunAgoMs) => feed.comparedWith(ended, begunAgoMs) };
}

export function wireWatches(
  { env, layout, metrics, log }: Foundation,
  parts: Pick<WatchServiceDependencies, 'keyOperations' | 'tokens' | 'coordination'> & {
    readonly replica: ReplicaParts;
    readonly peers: Peers;
    readonly antiEntropy: AntiEntropy;
    readonly changes: FollowedRecords;
  },
  { cluster, limits, timeouts }: Config,
): { readonly watches: Service; readonly calls: FollowCalls } {
  const { replica, peers, antiEntropy, changes } = parts;
  const isUp = (node: NodeId): boolean => peers.isUp(node);
  const shared = { env, self: layout.self.id, layout: watchedLayout(layout), feed: changes.feed, isUp };
  const exchange = { bucket: undefined, dryRun: false, throttle: undefined, mayLeaveKeys: true };
  const settled = new SettledChanges({
    ...shared,
    log,
    penaltyMs: (node) => peers.slow.penaltyMs(node),
    flush: () => replica.store.flush(),
    compare: (peer, replication, keys) =>
      keys === undefined
        ? antiEntropy.compare({ ...exchange, peer, replication }, noCounts())
        : antiEntropy.compareKeys(peer, replication, keys),
  });
  const shares = new FollowedShares(shared.self, shared.layout);
  const shown = showRecords(layout, replica.records);
  const isSyncing = replica.emptyStore.rejectsKey;
  const follow = { ...shared, peers, settled, shares, shown, isSyncing, records: replica.store.records };
  const watch: WatchDependencies = {
    ...shared,
    ask: (node, query) => askReplica(follow, node, query),
    isHung: (node) => peers.slow.isHung(node),
    onGap: () => metrics.watchGaps.add(),
  };
  const watchTokens = new StreamTokens(watchTokenForm, new TextEncoder().encode(cluster.id), digest64, crc32);
  const deps = { ...parts, env, watch, watchTokens, buckets: layout.buckets };
  return { watches: watchService(deps, { ...limits, ...timeouts }), calls: followCalls(follow) };
}
