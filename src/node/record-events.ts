/** Decides which parts of a node learn that a record has changed or is corrupt, and in what order. */

import type { ClusterMap } from '../core/cluster-map/cluster-map.ts';
import type { PartitionId } from '../core/identity.ts';
import { hasSameOwners } from '../core/layout/same-owners.ts';
import type { LateWrites } from '../reconfiguration/rebalance/late-writes.ts';
import type { ExchangeLog } from '../repair/anti-entropy/exchange-log.ts';
import type { ReplicaTrees } from '../repair/anti-entropy/replica-trees.ts';
import type { EpochClosing } from '../repair/epoch-closing.ts';
import type { AgedHistories } from '../repair/expiry/aged-histories.ts';
import type { ExpiredValues } from '../repair/expiry/expired-values.ts';
import type { ExpirySweep } from '../repair/expiry/expiry-sweep.ts';
import type { TombstonePolicy } from '../repair/tombstones/tombstone-policy.ts';
import type { RecordChanges } from '../replica/pending-records.ts';
import type { RecordCache, RecordPlace } from '../replica/record-cache.ts';
import type { StoredBytes } from '../replica/stored-bytes.ts';
import type { SpaceReclaimer } from '../storage/space-reclaimer.ts';

/** The parts whose state is derived from the stored records. */
export interface RecordTrackers {
  readonly tombstones: Pick<TombstonePolicy, 'changed'>;
  readonly exchanges: Pick<ExchangeLog, 'layoutChanged'>;
  readonly lostRecords: { replaced(place: RecordPlace): void };
  readonly trees: Pick<ReplicaTrees, 'changed' | 'layoutChanged' | 'foundCorrupt' | 'isWalked'>;
  readonly lateWrites: Pick<LateWrites, 'changed' | 'layoutChanged'>;
  readonly storedBytes: Pick<StoredBytes, 'changed' | 'layoutChanged'>;
  readonly reclaimer: Pick<SpaceReclaimer, 'changed'>;
  readonly expirySweep: Pick<ExpirySweep, 'changed'>;
  readonly expiredValues: Pick<ExpiredValues, 'changed'>;
  readonly agedHistories: Pick<AgedHistories, 'reread'>;
  readonly recordCache: Pick<RecordCache, 'evict'>;
  readonly closing: Pick<EpochClosing, 'resetHistory' | 'shouldClose'>;
}

export class RecordEvents implements RecordChanges {
  /** Receives each change. The change feed sets this only while it keeps a log, so that other writes stay cheap. */
  watcher:
    | ((
        place: RecordPlace,
        before: Uint8Array | 'corrupt' | undefined,
        after: Uint8Array | undefined,
      ) => void)
    | undefined;
  readonly #trackers: RecordTrackers;
  readonly #compactClock: (recordKey: Uint8Array) => void;

  /**
   * The trackers depend on the replica, which depends on this object, so `trackers` may be filled in later. `compactClock` rewrites
   * a record with a compacted vector clock, in the background.
   */
  constructor(trackers: RecordTrackers, compactClock: (recordKey: Uint8Array) => void) {
    this.#trackers = trackers;
    this.#compactClock = compactClock;
  }

  changed(
    place: RecordPlace,
    before: Uint8Array | 'corrupt' | undefined,
    after: Uint8Array | undefined,
    sync: boolean,
  ): void {
    const { tombstones, lostRecords, trees, lateWrites, storedBytes, reclaimer, expirySweep, expiredValues } =
      this.#trackers;
    tombstones.changed(place, before, after);
    if (before === 'corrupt') lostRecords.replaced(place);
    trees.changed(place, before, after, sync);
    lateWrites.changed(place);
    storedBytes.changed(place, before, after);
    reclaimer.changed(place, before, after);
    expirySweep.changed(place, before, after);
    expiredValues.changed(place, before, after);
    if (after !== before) this.watcher?.(place, before, after);
  }

  isWalked(partition: PartitionId): boolean {
    return this.#trackers.trees.isWalked(partition);
  }

  /** Handles a record that a tree rebuild has read. This is the only chance to compact a key that is never written again. */
  reread(recordKey: Uint8Array, record: Uint8Array): void {
    if (this.#trackers.closing.shouldClose(recordKey, record)) this.#compactClock(recordKey);
    this.#trackers.agedHistories.reread(recordKey, record);
  }

  foundCorrupt(recordKey: Uint8Array): void {
    const { recordCache, trees, closing } = this.#trackers;
    // The Merkle tree treats a corrupt record as missing, so the cache must not serve it either.
    recordCache.evict(recordKey);
    trees.foundCorrupt(recordKey);
    closing.resetHistory();
  }

  /** Call this synchronously with each change of the cluster map. */
  layoutChanged(map: ClusterMap, before: ClusterMap): void {
    const { exchanges, trees, lateWrites, closing, storedBytes } = this.#trackers;
    exchanges.layoutChanged();
    trees.layoutChanged();
    lateWrites.layoutChanged(map, before);
    if (!hasSameOwners(map, before)) closing.resetHistory();
    storedBytes.layoutChanged();
  }
}
