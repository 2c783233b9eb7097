/** Connects tombstones with the other services: how they are judged, collected and fenced. Part of the composition root. */

import type { Config } from '../../config/config.ts';
import type { HybridClock } from '../../core/causality/clocks.ts';
import { type ClusterMap, encodeMap } from '../../core/cluster-map/cluster-map.ts';
import { isSettled } from '../../core/cluster-map/settled-stores.ts';
import { hasSameOwners } from '../../core/layout/same-owners.ts';
import { digest64 } from '../../env/xxhash.ts';
import type { Logger } from '../../observe/log.ts';
import { type ExchangeLog, openExchangeLog } from '../../repair/anti-entropy/exchange-log.ts';
import { LostRecords } from '../../repair/anti-entropy/lost-records.ts';
import { CollectionTransfer } from '../../repair/tombstones/collection-transfer.ts';
import { TombstoneCollection } from '../../repair/tombstones/tombstone-collection.ts';
import { TombstonePolicy } from '../../repair/tombstones/tombstone-policy.ts';
import type { PlacedRecords } from '../../replica/placed-records.ts';
import type { PlacedKey, Replica } from '../../replica/replica.ts';
import type { DataStore } from '../../storage/data-store.ts';
import { EngineError } from '../../storage/engine.ts';
import type { Foundation } from '../foundation.ts';

/** The records of a node, and what tells their age. */
interface HeldRecords {
  readonly store: DataStore;
  readonly clock: HybridClock;
  readonly replica: Replica;
}

/** Tells of single records whether they are tombstones that may go. */
export interface CheckedTombstones {
  readonly log: ExchangeLog;
  readonly check: TombstonePolicy;
  /**
   * Whether a hint for the key may be older than what was collected, or than this store. `receiverMark` is the newest mark of
   * this node's store that was known when the hint was kept; 0: none. Throws MalformedError for bytes that are no record.
   */
  readonly isHintOutdated: (place: PlacedKey, record: Uint8Array, receiverMark: number) => boolean;
  readonly handover: CollectionTransfer;
  readonly lostRecords: LostRecords<PlacedKey>;
  /** Called when the cluster map has changed, before anything is served by the new one. */
  readonly layoutChanged: (map: ClusterMap, before: ClusterMap) => void;
}

/** What tombstones are made of, in a node. */
export interface Tombstones extends CheckedTombstones {
  readonly collection: TombstoneCollection<PlacedKey>;
  /**
   * Gives up a damaged record if every other home holds nothing. Most likely it was a deletion that rotted after the others had
   * collected it, and nobody is left who could tell. Until then the key cannot be read at ALL.
   */
  readonly giveUpCorrupt: (place: PlacedKey) => void;
}

/** Opens what is stored of comparisons and of tombstones. Rejects with EngineError. */
export async function checkTombstones(
  { log, layout }: Foundation,
  held: HeldRecords,
  config: Config,
): Promise<CheckedTombstones> {
  const { store, clock, replica } = held;
  const { graceMs } = config.tombstones;
  const { hash64, buckets, placementFor, partitions } = layout;
  const { identity, tombstones } = store;
  const onError = failureTeller(log);
  const runningMs = (): number => identity.running.now();
  // A bucket that was deleted and created again, or a node that has become a home, was not part of earlier comparisons.
  await store.comparisons.keepUnder(rulesOf(layout.map));
  const exchanges = await openExchangeLog(
    {
      store: store.comparisons,
      runningMs,
      storedMark: () => identity.storedMark,
      others: () => layout.others.map(({ id }) => id),
      onError,
    },
    { graceMs },
  );
  identity.running.atLeast(exchanges.latestMs);
  const check = new TombstonePolicy(
    {
      self: layout.self.id,
      hash64,
      buckets,
      placementFor,
      ownersChange: () => layout.step !== undefined,
      store: tombstones,
      log: exchanges,
      isSettled: (actor) => isSettled(layout.map.settled, actor),
      replicaId: identity.replicaId,
      runningMs,
      hybridMicros: () => clock.now,
      isPending: (recordKey) => replica.isPending(recordKey),
      onError,
    },
    { partitions, graceMs },
  );
  return {
    log: exchanges,
    check,
    isHintOutdated: (place, record, receiverMark) =>
      (receiverMark < tombstones.collected(place.partition).mark &&
        !check.outlives(place, record, tombstones.collected(place.partition))) ||
      // The hint was kept for the store that this node had before. What this store misses, comparisons bring and not single hints.
      (receiverMark !== 0 && receiverMark < identity.bornMark),
    handover: new CollectionTransfer({
      store: tombstones,
      log: exchanges,
      step: () => layout.step,
      placementFor,
      storedMark: () => identity.storedMark,
    }),
    lostRecords: lostRecordsOf(log, held, graceMs),
    layoutChanged: (map, before) => {
      // Only new owners reset the comparisons. Otherwise somebody who creates a bucket every day would keep all deletions for ever.
      const areOwnersNew = !hasSameOwners(map, before);
      if (areOwnersNew) exchanges.layoutChanged(rulesOf(map));
      check.layoutChanged({ areOwnersNew });
    },
  };
}

/** Other bytes for each map, because comparisons under one map say nothing about another. For map 1 they must never change. */
function rulesOf(map: ClusterMap): Uint8Array {
  return digest64(new TextEncoder().encode(map.number === 1 ? map.origin : encodeMap(map)));
}

/** What takes tombstones away once every replica has them. */
export function wireTombstones(
  { env, log, layout, background }: Foundation,
  parts: {
    readonly store: DataStore;
    readonly replica: Replica;
    readonly records: PlacedRecords;
    readonly checked: CheckedTombstones;
    /** `isForgettable`: see `TombstonePolicy`. */
    readonly collectLinearizable: (place: PlacedKey, isForgettable: boolean) => Promise<void>;
  },
  { tombstones: { graceMs } }: Config,
): Tombstones {
  const { store, replica, records, checked } = parts;
  const onError = failureTeller(log);
  const runningMs = (): number => store.identity.running.now();
  const collection = new TombstoneCollection<PlacedKey>(
    {
      env,
      index: store.tombstones,
      check: checked.check,
      log: checked.log,
      records: {
        place: (recordKey) => records.place(recordKey),
        readStored: (place) => replica.readDisk(place),
        isPending: ({ recordKey }) => replica.isPending(recordKey),
        remove: (place) => replica.remove(place, () => true).kind === 'removed',
      },
      runningMs,
      isReplica: ({ partition, bucket }) =>
        layout.placementFor(bucket.replication).isReplica(partition, layout.self.id),
      throttle: background.throttle('comparison'),
      collectLinearizable: (place, record) =>
        parts.collectLinearizable(place, checked.check.isForgettable(place, record)),
      onError,
    },
    { graceMs },
  );
  return {
    ...checked,
    collection,
    giveUpCorrupt: (place) => void checked.lostRecords.lost(place).catch(onError),
  };
}

function lostRecordsOf(
  log: Logger,
  { store, clock, replica }: HeldRecords,
  graceMs: number,
): LostRecords<PlacedKey> {
  return new LostRecords(
    {
      isCorrupt: (place) => replica.isCorrupt(place),
      remove: (place) => replica.removeCorrupt(place),
      index: store.tombstones,
      storedMark: () => store.identity.storedMark,
      hybridMicros: () => clock.now,
      runningMs: () => store.identity.running.now(),
      onGivenUp: ({ recordKey }) =>
        log.error(
          { recordKey: Buffer.from(recordKey).toString('base64') },
          'a damaged record was given up: no other replica holds anything of its key',
        ),
    },
    graceMs,
  );
}

function failureTeller(log: Logger): (error: unknown) => void {
  return (error) => {
    // Listeners of the store know of its failure already, and the node is stopping.
    if (error instanceof EngineError)
      log.debug({ error }, 'tombstones could not be looked after: the store has failed');
    else log.error({ error }, 'tombstones could not be looked after');
  };
}
