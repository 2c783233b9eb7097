/**
 * Keeps old tombstones out of the way of new writes. Reads report a key as absent before its replicas remove the tombstone, so a
 * writer's context doesn't cover it. The tombstone would become a sibling of the write, or win over a backdated one.
 */

import { covers, descends } from '../core/causality/clocks.ts';
import { hasLiveState, isLive, type VersionedRecord } from '../core/causality/record.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { RecordPlace } from './record-cache.ts';

type PlacedKey = Pick<RecordPlace, 'recordKey' | 'partition'> & { readonly bucket: Bucket };

export interface HiddenTombstonesDependencies {
  /** See `TombstonePolicy`. */
  readonly isAged: (recordKey: Uint8Array, record: Uint8Array) => boolean;
  readonly isCollectable: (place: PlacedKey, record: Uint8Array) => boolean;
  readonly clusterMicros: () => number;
}

interface Held {
  readonly record: VersionedRecord;
  readonly bytes: Uint8Array;
}

export class HiddenTombstones {
  readonly #deps: HiddenTombstonesDependencies;

  constructor(dependencies: HiddenTombstonesDependencies) {
    this.#deps = dependencies;
  }

  /** See `WriteRules.isSettled`. It is true before this replica hides the tombstone, because other replicas may hide it first. */
  isSettled({ recordKey }: PlacedKey, { record, bytes }: Held): boolean {
    const { isAged, clusterMicros } = this.#deps;
    return isPerishable(record) && isDead(record, clusterMicros()) && isAged(recordKey, bytes);
  }

  /** Returns the record to merge `incoming` into. The replica that coordinated a new write may already have removed the tombstone. */
  mergeBase(
    key: PlacedKey,
    { record, bytes }: Held,
    incoming: VersionedRecord,
    isWrite = false,
  ): VersionedRecord {
    const isHidden =
      isPerishable(record) &&
      // Under last-write-wins, only the tombstone's timestamp keeps a late hint from bringing an older value back.
      (isWrite || key.bucket.conflictPolicy === 'siblings') &&
      !descends(incoming.clock, record.clock) &&
      incoming.versions.some(({ dot }) => !covers(record.clock, dot)) &&
      this.#deps.isCollectable(key, bytes);
    return isHidden ? { ...record, versions: [] } : record;
  }
}

/** A quick test that rules out most records. */
function isPerishable({ versions }: VersionedRecord): boolean {
  const first = versions[0];
  return first !== undefined && (first.value === undefined || first.expiresAt !== undefined);
}

function isDead(record: VersionedRecord, nowMicros: number): boolean {
  return !record.versions.some((version) => isLive(version, nowMicros)) && !hasLiveState(record, nowMicros);
}
