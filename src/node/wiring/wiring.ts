/**
 * The composition root: builds every part of a node from its configuration and connects the services. They do not import each
 * other; each declares what it needs from the others.
 */

import type { KeyValueService } from '../../api/key-value/key-value-service.ts';
import type { ScanDependencies } from '../../api/scan/scan-stream.ts';
import type { Config } from '../../config/config.ts';
import type { Coordinator } from '../../coordinator/coordinator.ts';
import { LocalReplica } from '../../coordinator/local-replica.ts';
import { ContextTokens } from '../../core/causality/record-codec.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { HotSpots } from '../../core/traffic/hot-spots.ts';
import { crc32 } from '../../env/crc32.ts';
import { digest64 } from '../../env/xxhash.ts';
import { ReplicaError_Kind } from '../../gen/kindred/peer/v1/peer.ts';
import type { Service } from '../../grpc-server/service.ts';
import type { StoreRebuild } from '../../linearizable/store-rebuild.ts';
import type { Peers } from '../../membership/peers.ts';
import { type ReplyBody, replicaError } from '../../peer-link/peer-calls.ts';
import type { PeerCallHandlers } from '../../peer-link/served-calls.ts';
import type { DroppedBuckets } from '../../reconfiguration/rebalance/dropped-buckets.ts';
import type { HintReplay } from '../../repair/hints/hint-replay.ts';
import { replicaCalls } from '../../replica/placed-records.ts';
import type { PlacedKey } from '../../replica/replica.ts';
import { DiskSpace } from '../../storage/data-directory/disk-space.ts';
import type { ChangeFeed } from '../../watch/change-feed.ts';
import { type Foundation, createFoundation } from '../foundation.ts';
import type { NodeOverrides } from '../node-overrides.ts';
import { openStore } from '../open-store.ts';
import { adoptStoredMap } from '../stored-map.ts';
import { type AntiEntropyParts, antiEntropyCalls, wireAntiEntropy } from './wire-anti-entropy.ts';
import { wireCoordinator } from './wire-coordinator.ts';
import { wireDroppedBuckets } from './wire-dropped-buckets.ts';
import { awaitHints, keepHints, replayHints } from './wire-hints.ts';
import { wireKeyValue } from './wire-key-value.ts';
import { type LinearizableParts, linearizableCalls, wireLinearizable } from './wire-linearizable.ts';
import { partitionCopyCalls, wirePartitionCopy } from './wire-partition-copy.ts';
import { wirePeers } from './wire-peers.ts';
import { type ReconfigurationParts, wireReconfiguration } from './wire-reconfiguration.ts';
import { type ReplicaParts, wireReplica } from './wire-replica.ts';
import { wireScan } from './wire-scan.ts';
import { wireStoreRebuild } from './wire-store-rebuild.ts';
import { type Tombstones, wireTombstones } from './wire-tombstones.ts';
import { wireChangeFeed, wireWatches } from './wire-watch.ts';

/** Everything a node consists of. */
export interface NodeParts
  extends Foundation,
    ReplicaParts,
    AntiEntropyParts,
    ReconfigurationParts,
    LinearizableParts {
  /** Wall clock when this process wired the node. */
  readonly startedAtMicros: number;
  readonly peers: Peers;
  readonly replay: HintReplay;
  readonly droppedBuckets: DroppedBuckets;
  readonly storeRebuild: StoreRebuild;
  readonly tombstones: Tombstones;
  readonly coordinator: Coordinator;
  readonly keyValue: KeyValueService;
  readonly scans: ScanDependencies;
  /** The keys and callers that this node is busy with. */
  readonly hotSpots: HotSpots;
  /** WatchService. */
  readonly watches: Service;
  readonly changeFeed: ChangeFeed;
  /** Answers calls from other nodes from the moment the links to them start. */
  readonly peerCalls: PeerCallHandlers;
  readonly reportIncident: (error: unknown) => string;
}

/** Opens the store and builds the parts. None of them listens yet. Rejects with EngineError or IdentityError. */
export async function wireNode(
  config: Config,
  overrides: NodeOverrides,
  laid?: Foundation,
): Promise<NodeParts> {
  const foundation = laid ?? (await createFoundation(config, overrides));
  const { env, log, layout } = foundation;
  const store = await openStore(foundation, config, overrides);
  await adoptStoredMap(foundation, store.identity, config, overrides.joined);
  const replica = await wireReplica(foundation, store, config, overrides);
  // Made after the links to the owners of keys.
  let linearizable: LinearizableParts | undefined;
  const collectLinearizable = async (place: PlacedKey, isForgettable: boolean): Promise<void> =>
    await linearizable?.keyCollection.collect(place, isForgettable);
  const tombstones = wireTombstones(foundation, { ...replica, collectLinearizable }, config);
  const startedAtMicros = env.clock.wallMicros();
  // Made after the links, which tell it of newer maps.
  let follow: ReconfigurationParts | undefined;
  const peers = wirePeers(foundation, replica, config, {
    startedAtMicros,
    ...overrides,
    onNewerMap: (node, address) => follow?.learnFrom(node, address),
    onJoining: (stream) => follow?.waitingNodes.accept(stream),
  });
  const onUnexpected = (error: unknown): void => log.error({ error }, 'a replica call failed unexpectedly');
  const local = new LocalReplica(layout.self.id, {
    records: replica.records,
    layout,
    timers: env.timers,
    onUnexpected,
  });
  const hints = keepHints(foundation, replica, peers, config);
  const coordinator = wireCoordinator(
    foundation,
    { replica, tombstones, peers, hints: hints.writes, local },
    config,
  );
  const replay = replayHints(foundation, { hints: replica.store.hints, peers, local, coordinator }, config);
  const copyPartitions = wirePartitionCopy(foundation, { replica, peers }, config);
  const storeRebuild = await wireStoreRebuild(foundation, replica, {
    copyPartitions,
    comparing: () => antiEntropy,
  });
  const agreeing = wireLinearizable(
    foundation,
    { replica, peers, storeRebuild },
    { startedAtMicros, heartbeatMs: config.heartbeat.intervalMs, graceMs: config.tombstones.graceMs },
  );
  linearizable = agreeing;
  const repairs = {
    repairLater: (bucket: Bucket, recordKey: Uint8Array): void =>
      bucket.conflictPolicy === 'linearizable'
        ? agreeing.keyMaintenance.later(recordKey, bucket.replication)
        : coordinator.repairLater(bucket, recordKey),
  };
  const changes = wireChangeFeed(foundation, replica, config);
  const { onEqual } = changes;
  const comparing = { replica, peers, storeRebuild, coordinator: repairs, onEqual };
  const antiEntropy: AntiEntropyParts = wireAntiEntropy(foundation, comparing, config);
  const space = config.storage.engine === 'memory' ? undefined : new DiskSpace(config.storage.path);
  const droppedBuckets = wireDroppedBuckets(foundation, replica, config);
  follow = wireReconfiguration(foundation, {
    droppedBuckets,
    replica,
    peers,
    antiEntropy: antiEntropy.antiEntropy,
    copyPartitions,
    hints: awaitHints(foundation, { hints: replica.store.hints, replay }),
    diskFree: () => space?.last?.free ?? 0,
    isLevel: () => antiEntropy.storeCatchUp.isLevel,
  });
  const reportIncident = incidentsOf(foundation);
  const tokens = new ContextTokens(new TextEncoder().encode(config.cluster.id), digest64, crc32);
  const { keyCoordinator: keyOperations } = agreeing;
  const services = { replica, keyOperations, tokens };
  const { scans, scanCalls } = wireScan(foundation, { replica, peers }, config);
  const hotSpots = new HotSpots(env.clock.monotonicMs());
  const served = { ...services, coordinator, scans, hotSpots, reportIncident };
  const keyValue = wireKeyValue(foundation, served, config);
  const { watches, calls: watchCalls } = wireWatches(
    foundation,
    { ...services, peers, changes, antiEntropy: antiEntropy.antiEntropy },
    config,
  );
  const peerCalls: PeerCallHandlers = {
    ...watchCalls,
    ...replicaCalls(replica.records),
    ...hints.calls,
    ...antiEntropyCalls(layout, replica, storeRebuild, () => changes.feed.writtenPlace),
    ...follow.reconfiguration.calls,
    ...partitionCopyCalls(foundation, replica),
    ...linearizableCalls(foundation, replica, { ...agreeing, storeRebuild }, keyValue),
    ...scanCalls,
    forwarded: forwardedCall(foundation, keyValue),
  };
  return {
    ...foundation,
    ...replica,
    ...antiEntropy,
    ...follow,
    ...agreeing,
    scans,
    droppedBuckets,
    storeRebuild,
    startedAtMicros,
    peers,
    replay,
    tombstones,
    coordinator,
    keyValue,
    hotSpots,
    watches,
    changeFeed: changes.feed,
    peerCalls,
    reportIncident,
  };
}

/** Carries out an operation that another node has passed on. */
function forwardedCall({ env }: Foundation, keyValue: KeyValueService): PeerCallHandlers['forwarded'] {
  return ({ operation }, { deadlineMs, placedBy }) =>
    keyValue.executeOperation(operation, deadlineMs - env.clock.monotonicMs(), placedBy).then(
      (value): ReplyBody => ({ $case: 'operationResult', value }),
      // The bytes are no operation, and nothing was done. Every other failure is part of a result.
      (error: unknown) => replicaError(ReplicaError_Kind.KIND_INVALID, String(error)),
    );
}

/** Logs the error of a request that failed unexpectedly. Returns the id that the client is told. */
function incidentsOf({ env, log }: Foundation): NodeParts['reportIncident'] {
  return (error) => {
    const incident = env.random.id53().toString(36);
    log.error({ error, incident }, 'a request failed unexpectedly');
    return incident;
  };
}
