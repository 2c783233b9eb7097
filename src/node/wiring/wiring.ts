/**
 * The composition root, which builds every part of a node and connects the services. Services never import each other. Each one
 * declares the interfaces that it needs.
 */

import type { Config } from '../../config/config.ts';
import type { Coordinator } from '../../coordinator/coordinator.ts';
import { LocalReplica } from '../../coordinator/local-replica.ts';
import { ContextTokens } from '../../core/causality/record-codec.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { stableClassOf } from '../../core/layout/owner-class.ts';
import { HotSpots } from '../../core/traffic/hot-spots.ts';
import { crc32 } from '../../env/crc32.ts';
import { digest64 } from '../../env/xxhash.ts';
import type { Service } from '../../grpc-server/service.ts';
import { forwardedCalls } from '../../key-value/forwarded-calls.ts';
import type { KeyValueService } from '../../key-value/key-value-service.ts';
import { historyCalls } from '../../linearizable/history-calls.ts';
import { HistoryCopy } from '../../linearizable/history-copy.ts';
import { StoreRebuild } from '../../linearizable/store-rebuild.ts';
import { LowDisks } from '../../membership/low-disks.ts';
import type { Peers } from '../../membership/peers.ts';
import type { PeerCallHandlers } from '../../peer-link/served-calls.ts';
import { tracedHandlers } from '../../peer-link/traced-calls.ts';
import { rangeCalls } from '../../reconfiguration/rebalance/range-calls.ts';
import type { HintReplay } from '../../repair/hints/hint-replay.ts';
import { withRegionCalls } from '../../repair/regions/region-calls.ts';
import { replicaCalls } from '../../replica/placed-records.ts';
import type { PlacedKey } from '../../replica/replica.ts';
import type { ScanDependencies } from '../../scan/api/scan-stream.ts';
import type { ChangeFeed } from '../../watch/change-feed.ts';
import { createFoundation, type Foundation } from '../foundation.ts';
import type { NodeOverrides } from '../node-overrides.ts';
import { openStore } from '../open-store.ts';
import { prefetchingCalls } from '../prefetching.ts';
import { adoptStoredMap } from '../stored-map.ts';
import { type AntiEntropyParts, antiEntropyCalls, wireAntiEntropy } from './wire-anti-entropy.ts';
import { wireCoordinator, wireRelay } from './wire-coordinator.ts';
import { keepHints, replayHints } from './wire-hints.ts';
import { wireKeyValue } from './wire-key-value.ts';
import { type LinearizableParts, linearizableCalls, wireLinearizable } from './wire-linearizable.ts';
import { wirePeers } from './wire-peers.ts';
import { type ReconfigurationParts, wirePartitionCopy, wireReconfiguration } from './wire-reconfiguration.ts';
import { type ReplicaParts, wireReplica } from './wire-replica.ts';
import { wireScan } from './wire-scan.ts';
import { type Tombstones, wireTombstones } from './wire-tombstones.ts';
import { wireChangeFeed, wireWatches } from './wire-watch.ts';

export interface NodeParts
  extends Foundation,
    ReplicaParts,
    AntiEntropyParts,
    ReconfigurationParts,
    LinearizableParts {
  /** The wall-clock time at which this process created the node. */
  readonly startedAtMicros: number;
  readonly peers: Peers;
  readonly replay: HintReplay;
  readonly storeRebuild: StoreRebuild;
  readonly tombstones: Tombstones;
  readonly coordinator: Coordinator;
  readonly keyValue: KeyValueService;
  readonly scans: ScanDependencies;
  readonly hotSpots: HotSpots;
  readonly watches: Service;
  readonly changeFeed: ChangeFeed;
  /** The handlers for calls from other nodes. */
  readonly peerCalls: PeerCallHandlers;
  readonly reportIncident: (error: unknown) => string;
}

/** Opens the store and builds the node's components, without listening on any port. Rejects with EngineError or IdentityError. */
export async function wireNode(
  config: Config,
  overrides: NodeOverrides,
  created?: Foundation,
): Promise<NodeParts> {
  const foundation = created ?? (await createFoundation(config, overrides));
  const { env, log, layout } = foundation;
  const store = await openStore(foundation, config, overrides);
  await adoptStoredMap(foundation, store.identity, config, overrides.joined);
  const replica = await wireReplica(foundation, store, config, overrides);
  // The linearizable services are created later, because they need the peer links.
  let linearizable: LinearizableParts | undefined;
  const collectLinearizable = async (place: PlacedKey, isForgettable: boolean): Promise<void> =>
    await linearizable?.keyCollection.collect(place, isForgettable);
  const tombstones = wireTombstones(foundation, { ...replica, collectLinearizable }, config);
  const startedAtMicros = env.clock.wallMicros();
  // The reconfiguration services need the peer links, and the links notify them of newer cluster maps.
  let changing: ReconfigurationParts | undefined;
  const peers = wirePeers(foundation, replica, config, {
    startedAtMicros,
    ...overrides,
    onNewerMap: (node, address) => changing?.reconfiguration.fetcher.learnFrom(node, address),
    onJoining: (stream) => changing?.waitingNodes.accept(stream),
  });
  const disks = new LowDisks(config.node, foundation.diskGuard, peers.gossip);
  const local = localReplicaOf(foundation, replica);
  const hints = keepHints(foundation, replica, peers, config);
  const coordinating = { replica, tombstones, peers, hints: hints.writes, local, disks };
  const coordinator = wireCoordinator(foundation, coordinating, config);
  const relay = wireRelay(foundation, replica, { peers, hints: hints.writes, coordinator });
  const replay = replayHints(foundation, { hints: replica.store.hints, peers, local, coordinator }, config);
  const copyPartitions = wirePartitionCopy(foundation, { replica, peers }, config);
  const histories = { layout, store, peers, acceptor: replica.acceptor };
  const copyHistories = (scope: 'incoming' | 'owned', signal: AbortSignal): Promise<boolean> =>
    new HistoryCopy(histories, signal).run(scope);
  const opened = { replicaId: store.identity.replicaId, isEmpty: await store.records.isEmpty() };
  replica.emptyStore.open(opened);
  const storeRebuild = new StoreRebuild(
    { env, log, layout, copyPartitions, copyHistories, comparing: () => antiEntropy },
    opened,
  );
  const tokens = new ContextTokens(new TextEncoder().encode(config.cluster.id), digest64, crc32);
  const paxos = wireLinearizable(
    foundation,
    { replica, peers, storeRebuild, disks, tokens },
    { startedAtMicros, heartbeatMs: config.heartbeat.intervalMs, graceMs: config.tombstones.graceMs },
  );
  linearizable = paxos;
  const repairs = {
    repairLater: (bucket: Bucket, recordKey: Uint8Array): void =>
      bucket.conflictPolicy === 'linearizable'
        ? paxos.keyMaintenance.later(recordKey, stableClassOf(bucket))
        : coordinator.repairLater(bucket, recordKey),
  };
  const reportIncident = incidentsOf(foundation);
  const { keyCoordinator: keyOperations, transactions } = paxos;
  const changes = wireChangeFeed(foundation, replica, { keyOperations, tokens, reportIncident }, config);
  const hooks = { coordinator: repairs, onEqual: changes.onEqual, passOn: relay.passOn };
  const comparing = { replica, peers, storeRebuild, startedAtMicros, ...hooks };
  const antiEntropy: AntiEntropyParts = wireAntiEntropy(foundation, comparing, config);
  const isLevel = (): boolean => antiEntropy.storeCatchUp.isLevel;
  const rebalancing = { replica, peers, copyPartitions, copyHistories, replay, isLevel, disks };
  changing = wireReconfiguration(foundation, { ...antiEntropy, ...rebalancing }, config);
  const services = { replica, keyOperations, tokens };
  const { scans, scanCalls } = wireScan(foundation, { replica, peers }, config);
  const hotSpots = new HotSpots(env.clock.monotonicMs());
  const served = { ...services, transactions, coordinator, scans, hotSpots, reportIncident };
  const keyValue = wireKeyValue(foundation, served, config);
  const { watches, calls: watchCalls } = wireWatches(
    foundation,
    { ...services, peers, changes, coordination: coordinator, antiEntropy: antiEntropy.antiEntropy },
    config,
  );
  const peerCalls = {
    ...watchCalls,
    ...relay.calls(replicaCalls(replica.records)),
    ...hints.calls,
    ...antiEntropyCalls(layout, replica, storeRebuild, () => changes.feed.writtenPlace),
    ...changing.reconfiguration.calls,
    ...rangeCalls({ layout, records: store.records }),
    ...linearizableCalls(foundation, replica, { ...paxos, storeRebuild }, keyValue),
    ...historyCalls(histories),
    ...scanCalls,
    ...forwardedCalls(env.clock, keyValue),
  };
  return {
    ...foundation,
    ...replica,
    ...antiEntropy,
    ...changing,
    ...paxos,
    scans,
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
    peerCalls: tracedHandlers(
      prefetchingCalls(
        replica.prefetcher,
        layout,
        withRegionCalls(peerCalls, { ...replica, ...antiEntropy }),
      ),
      env.clock,
      foundation.tracer,
    ),
    reportIncident,
  };
}

function localReplicaOf(
  { env, log, layout }: Foundation,
  { records, emptyStore, store }: ReplicaParts,
): LocalReplica {
  return new LocalReplica(layout.self.id, {
    records,
    layout,
    timers: env.timers,
    onUnexpected: (error) => log.error({ error }, 'a replica call failed unexpectedly'),
    isSyncing: emptyStore.rejectsKey,
    disk: store.load,
  });
}

/** Returns a function that logs an unexpected request error and returns an incident ID for the client. */
function incidentsOf({ env, log }: Foundation): NodeParts['reportIncident'] {
  return (error) => {
    const incident = env.random.id53().toString(36);
    log.error({ error, incident }, 'a request failed unexpectedly');
    return incident;
  };
}
