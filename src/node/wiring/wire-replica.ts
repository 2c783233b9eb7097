/** Constructs this node's replica and everything that tracks its changes, such as the Merkle trees and the tombstone index. */

import type { Config } from '../../config/config.ts';
import { cacheSizes, unplannedBytes } from '../../config/memory-budget.ts';
import { HybridClock } from '../../core/causality/clocks.ts';
import { ClusterTime } from '../../core/causality/cluster-time.ts';
import { RequestMemory } from '../../core/causality/request-memory.ts';
import { dataTypesFormat, groupsFormat, transactionsFormat } from '../../core/format-numbers.ts';
import { partitionOf, tokenOf } from '../../core/layout/token.ts';
import { crc32 } from '../../env/crc32.ts';
import { nameOf } from '../../env/key-name.ts';
import { MemberReleases } from '../../membership/core/member-releases.ts';
import { FormatOnDemand } from '../../membership/format-on-demand.ts';
import { LateWrites } from '../../reconfiguration/rebalance/late-writes.ts';
import { ReplicaTrees } from '../../repair/anti-entropy/replica-trees.ts';
import { EpochClosing, longClock } from '../../repair/epoch-closing.ts';
import { CacheSizer } from '../../replica/cache-sizer.ts';
import { CacheWarmer } from '../../replica/cache-warmer.ts';
import { LinearizableRecords } from '../../replica/linearizable-records.ts';
import { PlacedRecords } from '../../replica/placed-records.ts';
import { RecordCache } from '../../replica/record-cache.ts';
import { RecordPrefetcher } from '../../replica/record-prefetcher.ts';
import { type Identity, Replica } from '../../replica/replica.ts';
import { StoredBytes } from '../../replica/stored-bytes.ts';
import type { DataStore } from '../../storage/data-store.ts';
import { logFailure } from '../../storage/log-failure.ts';
import { SpaceReclaimer } from '../../storage/space-reclaimer.ts';
import type { Foundation } from '../foundation.ts';
import type { NodeOverrides } from '../node-overrides.ts';
import { identityOf } from '../open-store.ts';
import { RecordEvents, type RecordTrackers } from '../record-events.ts';
import { type RegionState, wireRegionState } from './wire-regions.ts';
import { type TombstoneTracking, trackTombstones } from './wire-tombstones.ts';

export interface ReplicaParts extends RegionState {
  readonly store: DataStore;
  readonly clock: HybridClock;
  readonly identity: Identity;
  readonly replica: Replica;
  /** The replica's linearizable keys. */
  readonly acceptor: LinearizableRecords;
  /** Provides access to the replica for callers that have only a record key. */
  readonly records: PlacedRecords;
  readonly recordCache: RecordCache;
  readonly prefetcher: RecordPrefetcher;
  readonly cacheSizer: CacheSizer;
  readonly cacheWarmer: CacheWarmer;
  readonly trees: ReplicaTrees;
  readonly gc: TombstoneTracking;
  readonly lateWrites: LateWrites;
  readonly closing: EpochClosing;
  readonly clusterTime: ClusterTime;
  readonly releases: MemberReleases;
  readonly storedBytes: StoredBytes;
  readonly reclaimer: SpaceReclaimer;
  /** The storage format that CRDTs need. */
  readonly dataTypes: FormatOnDemand;
  /** The storage format that key groups need. */
  readonly groups: FormatOnDemand;
  /** The storage format that transactions and leases need. */
  readonly intents: FormatOnDemand;
  readonly events: RecordEvents;
}

/** Loads the stored trees and tombstones. Rejects with EngineError. */
export async function wireReplica(
  foundation: Foundation,
  store: DataStore,
  config: Config,
  overrides: Pick<NodeOverrides, 'epochClosing' | 'freeMemoryShare'> = {},
): Promise<ReplicaParts> {
  const { env, log, layout, keyHash64, diskGuard } = foundation;
  const throttle = foundation.background.throttle('rebuild');
  const wallMicros = (): number => env.clock.wallMicros();
  const clock = new HybridClock(wallMicros, store.identity.highWaterMicros, config.clock.aheadMsMax * 1_000);
  const identity = identityOf(store, env);
  const caching = wireCaching(foundation, store, config, overrides);
  const { recordCache } = caching;
  // Nothing is written until the trackers below exist.
  const events = new RecordEvents(() => trackers);
  const closing = new EpochClosing(
    { layout, identity: store.identity, hints: store.hints },
    overrides.epochClosing ?? { graceMs: config.tombstones.graceMs, longClock },
  );
  const formats = onDemandFormats(foundation, store);
  const storedBytes = new StoredBytes({ env, log, layout, records: store.records, throttle });
  const clusterTime = new ClusterTime(wallMicros);
  const releases = new MemberReleases();
  const replica = new Replica(
    {
      records: store.records,
      changes: events,
      cache: recordCache,
      identity,
      clock,
      requests: requestMemory(foundation),
      closeEpochs: (record) => closing.close(record),
      hasStates: () => formats.dataTypes.isOpen,
      hasOlderMember: releases.hasOlderMember,
      diskGuard,
      isFull: (bucket) => storedBytes.isFull(bucket),
      wallMicros,
      clusterMicros: () => clusterTime.micros,
      serving: () => layout.serving,
    },
    { recordBytesMax: config.limits.recordBytesMax, membersMax: config.dataTypes.membersMax },
  );
  const gc: TombstoneTracking = await trackTombstones(foundation, { store, clock, replica }, config);
  const trees: ReplicaTrees = new ReplicaTrees(
    {
      env,
      self: config.node,
      hash64: layout.hash64,
      keyHash64,
      buckets: layout.classes,
      heldPartitions: layout.heldPartitions,
      ownedPartitions: (ownerClass, node) => layout.placementFor(ownerClass).ownedPartitions(node),
      records: store.records,
      store: store.trees,
      changesIn: (partition) => replica.changesIn(partition),
      throttle,
      isAged: (recordKey, record) => gc.policy.isAged(recordKey, record),
      onRead: (recordKey, record) => events.reread(recordKey, record),
      onRepaired: (partition) =>
        log.warn({ partition }, 'Merkle tree did not match the data on disk; rebuilt the tree'),
      // Log at debug level, because shutdown can also cause these errors and the store reports its own failures.
      onError: (error) => log.debug({ error }, 'failed to read or save the Merkle trees'),
    },
    { partitions: layout.partitions, rebuildEveryMs: config.antiEntropy.rebuildIntervalMs },
  );
  const lateWrites = new LateWrites({ layout, exchanges: gc.exchanges });
  const onCompactionError = logFailure(log, 'vector clock compaction');
  const reclaimer = new SpaceReclaimer({ log, store, diskGuard }, layout.partitions);
  foundation.background.onMeasurement((nowMs) => void reclaimer.poll(nowMs));
  const tracking = { trees, reclaimer, lateWrites, closing, storedBytes, recordCache };
  const trackers: RecordTrackers = {
    ...tracking,
    tombstones: gc.policy,
    lostRecords: gc.lostRecords,
    compactClock: (recordKey) => void replica.closeEpochs(records.place(recordKey)).catch(onCompactionError),
  };
  // The trees must load their saved state before the first write.
  await trees.open();
  layout.onChange((map, before) => events.layoutChanged(map, before));
  store.records.onCorrupt((recordKey) => events.foundCorrupt(recordKey));
  store.requests.onCleanupError((error) => log.warn({ error }, 'failed to delete old request IDs'));
  const acceptor = new LinearizableRecords({
    pending: replica.pending,
    diskGuard,
    promises: store.promises,
    requests: store.requests,
    crc32,
    roundsFrom: () => layout.map.roundsFrom ?? 0,
    ageMs: (key, record) => gc.policy.ageMs(key, record),
    startedAtMicros: wallMicros(),
  });
  const records = new PlacedRecords({
    replica,
    acceptor,
    buckets: layout.buckets,
    hash64: keyHash64,
    partitions: layout.partitions,
    isCollectable: (place, record) => gc.policy.isCollectable(place, record),
    isHintOutdated: gc.isHintOutdated,
  });
  const regions = wireRegionState(foundation, store, config);
  return {
    store,
    clock,
    clusterTime,
    releases,
    identity,
    replica,
    acceptor,
    records,
    gc,
    events,
    ...tracking,
    ...formats,
    ...regions,
    ...caching,
  };
}

function wireCaching(
  { env, log, layout, keyHash64 }: Foundation,
  store: DataStore,
  { memory, storage, background }: Config,
  { freeMemoryShare }: Pick<NodeOverrides, 'freeMemoryShare'>,
): Pick<ReplicaParts, 'recordCache' | 'prefetcher' | 'cacheSizer' | 'cacheWarmer'> {
  const { records } = store;
  const sizes = cacheSizes(memory.budgetBytes, storage.recordCacheBytes);
  const cache = new RecordCache(
    {
      partitionOf: (recordKey) => partitionOf(tokenOf(keyHash64, recordKey), layout.partitions),
      seed: env.random.id53(),
      misses: () => env.rarePath('record-cache-misses'),
    },
    sizes,
  );
  const indexBytes = unplannedBytes(memory.budgetBytes, storage.recordCacheBytes);
  return {
    recordCache: cache,
    prefetcher: new RecordPrefetcher({ env, layout, hash64: keyHash64, records, cache }),
    cacheSizer: new CacheSizer(
      { timers: env.timers, log, store, cache, freeMemoryShare },
      { indexBytes, planned: sizes },
    ),
    cacheWarmer: new CacheWarmer({ env, log, records, cache }, background),
  };
}

function requestMemory({ env }: Foundation): RequestMemory {
  return new RequestMemory(
    { monotonicMs: () => env.clock.monotonicMs(), crc32, nameOf },
    { entriesMax: 100_000, windowMs: 600_000 },
  );
}

function onDemandFormats(
  { env }: Foundation,
  store: DataStore,
): Pick<ReplicaParts, 'dataTypes' | 'groups' | 'intents'> {
  const writable = (): number => store.identity.writtenFormat;
  const dataTypes = new FormatOnDemand({ env, format: dataTypesFormat, writable });
  const groups = new FormatOnDemand({ env, format: groupsFormat, writable });
  const intents = new FormatOnDemand({ env, format: transactionsFormat, writable });
  return { dataTypes, groups, intents };
}
