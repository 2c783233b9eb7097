/**
 * This node's copy of the records, and all that follows every change of a record: the Merkle trees that comparisons read, and
 * the judge of tombstones. Part of the composition root.
 */

import type { Config } from '../../config/config.ts';
import { HybridClock } from '../../core/causality/clocks.ts';
import type { VersionedRecord } from '../../core/causality/record.ts';
import { RequestMemory } from '../../core/causality/request-memory.ts';
import { crc32 } from '../../env/crc32.ts';
import { nameOf } from '../../env/key-name.ts';
import { FormatOnDemand } from '../../membership/format-on-demand.ts';
import { LateWrites } from '../../reconfiguration/rebalance/late-writes.ts';
import { ReplicaTrees } from '../../repair/anti-entropy/replica-trees.ts';
import type { EpochClosing } from '../../repair/epoch-closing.ts';
import type { TombstonePolicy } from '../../repair/tombstones/tombstone-policy.ts';
import { LinearizableRecords } from '../../replica/linearizable-records.ts';
import type { RecordChanges } from '../../replica/pending-records.ts';
import { PlacedRecords } from '../../replica/placed-records.ts';
import { RecordCache, type RecordPlace } from '../../replica/record-cache.ts';
import { type Identity, Replica } from '../../replica/replica.ts';
import { StoredBytes } from '../../replica/stored-bytes.ts';
import type { DataStore } from '../../storage/data-store.ts';
import { dataTypesFormat, groupsFormat } from '../../storage/stores/identity-format.ts';
import type { Foundation } from '../foundation.ts';
import type { NodeOverrides } from '../node-overrides.ts';
import { identityOf } from '../open-store.ts';
import { closeWhenRead, wireEpochClosing } from './wire-epoch-closing.ts';
import { type CheckedTombstones, checkTombstones } from './wire-tombstones.ts';

const requestMemory = { entriesMax: 100_000, windowMs: 600_000 };

/** The parts of a node that hold and follow its records. */
export interface ReplicaParts {
  readonly store: DataStore;
  readonly clock: HybridClock;
  readonly identity: Identity;
  readonly replica: Replica;
  /** The same for linearizable keys. */
  readonly agreed: LinearizableRecords;
  /** The replica, asked by record key instead of by place. */
  readonly records: PlacedRecords;
  readonly recordCache: RecordCache;
  readonly trees: ReplicaTrees;
  readonly checked: CheckedTombstones;
  readonly lateWrites: LateWrites;
  readonly closing: EpochClosing;
  readonly storedBytes: StoredBytes;
  /** The storage format with values that merge by themselves. */
  readonly dataTypes: FormatOnDemand;
  /** The storage format with keys that have a group. */
  readonly groups: FormatOnDemand;
  /** Told of each change of a record. */
  readonly followers: Pick<RecordFollowers, 'watched'>;
}

/** Reads what is stored of trees and tombstones. Rejects with EngineError. */
export async function wireReplica(
  foundation: Foundation,
  store: DataStore,
  config: Config,
  overrides: Pick<NodeOverrides, 'epochClosing'> = {},
): Promise<ReplicaParts> {
  const { env, layout, keyHash64 } = foundation;
  const wallMicros = (): number => env.clock.wallMicros();
  const clock = new HybridClock(wallMicros, store.identity.highWaterMicros, config.clock.aheadMsMax * 1_000);
  const identity = identityOf(store, env);
  const recordCache = new RecordCache(config.storage.recordCacheBytes, () =>
    env.rarePath('record-cache-misses'),
  );
  const changes = new RecordFollowers();
  const requests = new RequestMemory(
    { monotonicMs: () => env.clock.monotonicMs(), crc32, nameOf },
    requestMemory,
  );
  const closing = wireEpochClosing(foundation, store, config, overrides);
  const closeEpochs = (record: VersionedRecord): VersionedRecord => closing.close(record);
  const writable = (): number => store.identity.writtenFormat;
  const dataTypes = new FormatOnDemand({ env, format: dataTypesFormat, writable });
  const groups = new FormatOnDemand({ env, format: groupsFormat, writable });
  const storedBytes = countStoredBytes(foundation, store);
  const replica = new Replica(
    {
      records: store.records,
      changes,
      cache: recordCache,
      identity,
      clock,
      requests,
      closeEpochs,
      hasStates: () => dataTypes.isOpen,
      isFull: (bucket) => storedBytes.isFull(bucket),
      wallMicros,
      serving: () => layout.serving,
    },
    { recordBytesMax: config.limits.recordBytesMax, membersMax: config.dataTypes.membersMax },
  );
  const checked = await checkTombstones(foundation, { store, clock, replica }, config);
  const onRead = closeWhenRead(foundation, { closing, replica, records: () => records });
  const trees = treesOf(foundation, { store, replica, check: checked.check, onRead }, config);
  const lateWrites = new LateWrites({
    leaving: () => foundation.layout.leavingPartitions,
    storeOf: (node) => checked.log.lastStoreOf(node),
  });
  changes.follow(checked, trees, lateWrites, storedBytes);
  // Opened before anything is written, because the trees must know by then what is stored of them.
  await trees.open();
  foundation.layout.onChange((map, before) => {
    checked.layoutChanged(map, before);
    trees.layoutChanged();
    lateWrites.layoutChanged(map, before);
    closing.beginAnew();
    storedBytes.layoutChanged();
  });
  store.records.onCorrupt((recordKey) => {
    // The tree no longer counts the damaged record, so the cached copy must not replace it.
    recordCache.delete(nameOf(recordKey));
    trees.damaged(recordKey);
    closing.beginAnew();
  });
  const agreed = new LinearizableRecords({
    pending: replica.pending,
    promises: store.promises,
    crc32,
    roundsFrom: () => layout.map.roundsFrom ?? 0,
    ageMs: (key, record) => checked.check.ageMs(key, record),
    startedAtMicros: wallMicros(),
  });
  const records = new PlacedRecords({
    replica,
    agreed,
    buckets: layout.buckets,
    hash64: keyHash64,
    partitions: layout.partitions,
    isCollectable: (place, record) => checked.check.isCollectable(place, record),
    isHintOutdated: checked.isHintOutdated,
  });
  return {
    store,
    clock,
    identity,
    replica,
    agreed,
    records,
    recordCache,
    trees,
    checked,
    lateWrites,
    closing,
    storedBytes,
    dataTypes,
    groups,
    followers: changes,
  };
}

function countStoredBytes({ env, layout, background, log }: Foundation, { records }: DataStore): StoredBytes {
  return new StoredBytes({
    records,
    quotas: () =>
      (layout.map.access?.bucketQuotas ?? []).flatMap(({ bucket, storedBytes }) =>
        storedBytes === undefined ? [] : [[bucket, storedBytes] as const],
      ),
    heldPartitions: (bucket) => {
      const ownerClass = layout.ownerClassOf(bucket);
      return ownerClass === undefined ? [] : layout.heldPartitions(ownerClass, layout.self.id);
    },
    partitions: layout.partitions,
    throttle: background.throttle('rebuild'),
    wallMicros: () => env.clock.wallMicros(),
    // A failed store has told its own listeners.
    onError: (error) => log.debug({ error }, 'the bytes of a bucket could not be counted'),
  });
}

function treesOf(
  { env, log, layout, keyHash64, background }: Foundation,
  {
    store,
    replica,
    check,
    onRead,
  }: {
    readonly store: DataStore;
    readonly replica: Replica;
    readonly check: TombstonePolicy;
    readonly onRead: (recordKey: Uint8Array, record: Uint8Array) => void;
  },
  config: Config,
): ReplicaTrees {
  const { hash64, classes, heldPartitions, partitions } = layout;
  return new ReplicaTrees(
    {
      env,
      self: config.node,
      hash64,
      keyHash64,
      buckets: classes,
      heldPartitions,
      ownedPartitions: (replication, node) => layout.placementFor(replication).ownedPartitions(node),
      records: store.records,
      store: store.trees,
      changesIn: (partition) => replica.changesIn(partition),
      throttle: background.throttle('rebuild'),
      isAged: (recordKey, record) => check.isAged(recordKey, record),
      onRead,
      onRepaired: (partition) =>
        log.warn(
          { partition },
          'a partition that was read again differs from its trees: they were put right',
        ),
      // Also called for a run that the end of the node interrupts. A failed store has told its own listeners.
      onError: (error) => log.debug({ error }, 'trees could not be read or stored'),
    },
    { partitions, rebuildEveryMs: config.antiEntropy.rebuildIntervalMs },
  );
}

/** Passes each change of a record on to the judge of tombstones, the trees and others, which are made after the replica. */
class RecordFollowers implements RecordChanges {
  #checked: CheckedTombstones | undefined;
  #trees: ReplicaTrees | undefined;
  #lateWrites: LateWrites | undefined;
  #storedBytes: StoredBytes | undefined;
  /** `undefined`: nobody watches, and writes pay only for this comparison. */
  watched: ((place: RecordPlace) => void) | undefined;

  /** Must be called before the first write. */
  follow(
    checked: CheckedTombstones,
    trees: ReplicaTrees,
    lateWrites: LateWrites,
    storedBytes: StoredBytes,
  ): void {
    this.#checked = checked;
    this.#trees = trees;
    this.#lateWrites = lateWrites;
    this.#storedBytes = storedBytes;
  }

  changed(...change: Parameters<RecordChanges['changed']>): void {
    const [place, before, after, sync] = change;
    const { check, lostRecords } = this.#checked as CheckedTombstones;
    check.changed(place, before, after);
    if (before === 'damaged') lostRecords.replaced(place);
    (this.#trees as ReplicaTrees).changed(place, before, after, sync);
    (this.#lateWrites as LateWrites).changed(place);
    (this.#storedBytes as StoredBytes).changed(place, before, after);
    // Records that are only collected, or written again unchanged, are no news.
    if (this.watched !== undefined && after !== undefined && after !== before) this.watched(place);
  }

  isWalked(partition: Parameters<RecordChanges['isWalked']>[0]): boolean {
    return (this.#trees as ReplicaTrees).isWalked(partition);
  }
}
