/**
 * Tracks record changes that are not yet on disk. Each write to a key builds on the previous one without waiting for the disk, so a
 * hundred writes to a hot key can share one fsync.
 *
 * Reading, deciding and queueing happen in one synchronous step, so two writes can never read the same clock and create the same
 * dot. A write is acknowledged only after it and the writes that it builds on are stored. Readers see only stored records.
 */

import { MalformedError } from '../core/binary.ts';
import type { VersionedRecord } from '../core/causality/record.ts';
import { decodeRecord } from '../core/causality/record-codec.ts';
import type { PartitionId } from '../core/identity.ts';
import type { Token } from '../core/layout/token.ts';
import { SharedWait } from '../core/shared-wait.ts';
import { nameOf } from '../env/key-name.ts';
import type { RecordStore, StoredRead } from '../storage/stores/record-store.ts';
import { CachedRecord } from './cached-record.ts';
import type { PendingChange, RecordCache, RecordPlace } from './record-cache.ts';

/** Writes and removals are stored in the order of the calls. */
export type Records = Pick<RecordStore, 'failure' | 'read' | 'write' | 'remove'>;

/** Observes every record change synchronously, just before the change is queued. The Merkle trees implement this interface. */
export interface RecordChanges {
  /** `before` and `after` are encoded records, or `undefined` if absent. `sync` is true if the change will be fsynced. */
  changed(
    place: RecordPlace,
    before: Uint8Array | 'corrupt' | undefined,
    after: Uint8Array | undefined,
    sync: boolean,
  ): void;
  /**
   * Returns true while the partition is being scanned. During a scan, the `before` argument of `changed` must match what is on
   * disk, even if that record is corrupt.
   */
  isWalked(partition: PartitionId): boolean;
}

export type RemovedRecord =
  | { readonly kind: 'removed'; readonly stored: Promise<void> }
  | { readonly kind: 'absent' }
  /** The record is being written or is corrupt, or `mayRemove` returned false. */
  | { readonly kind: 'kept' };

/** The latest state of a key on this replica, including pending changes. */
export type CurrentRecord =
  | {
      readonly kind: 'found';
      readonly record: VersionedRecord;
      readonly bytes: Uint8Array;
      /** Resolves when the record is on disk. `undefined` if it already is. */
      readonly stored: Promise<void> | undefined;
    }
  | { readonly kind: 'absent' }
  | { readonly kind: 'corrupt' };

/** Like `CurrentRecord`, but not decoded. */
export type NewestRecord =
  | { readonly kind: 'found'; readonly bytes: Uint8Array; readonly stored: Promise<void> | undefined }
  /** `stored` resolves when a pending removal is on disk. */
  | { readonly kind: 'absent'; readonly stored: Promise<void> | undefined }
  | { readonly kind: 'corrupt' };

export type ReadRecord = CachedRecord | Exclude<StoredRead, { readonly kind: 'found' }>;

/** A pending change. It omits the decoded record, because decoding again is cheaper than keeping the objects in memory. */
interface Pending extends PendingChange {
  readonly unread: boolean;
}

/** A batch of new records that all belong to one partition. See `PendingRecords.writeNew`. */
interface NewRecords {
  readonly partition: PartitionId;
  readonly stored: Promise<void>;
  readonly records: { readonly place: RecordPlace; readonly bytes: Uint8Array }[];
}

const corruptMax = 1_024;
const absent: CurrentRecord = { kind: 'absent' };
const corrupt = { kind: 'corrupt' } as const;

export class PendingRecords {
  readonly #records: Records;
  readonly #changes: RecordChanges;
  readonly #cache: RecordCache;
  readonly #queued = new SharedWait<Pending>((pending, error) => this.#ended(pending, error));
  /** Records queued by `writeNew` that have not been added to the cache yet. */
  #new: NewRecords[] = [];
  /** For each corrupt key, the value of `#timesCorrupt` when the corruption was last detected. */
  readonly #corrupt = new Map<string, number>();
  #timesCorrupt = 0;
  /** The value that `corruptionOf` returns for keys that are not in `#corrupt`. It changes whenever `#corrupt` is cleared. */
  #forgottenCorruption = 0;

  constructor(records: Records, changes: RecordChanges, cache: RecordCache) {
    this.#records = records;
    this.#changes = changes;
    this.#cache = cache;
  }

  /** The number of keys with a pending write. */
  get size(): number {
    return this.#new.reduce((sum, { records }) => sum + records.length, this.#cache.changes);
  }

  /** Returns true if the key has a pending change. */
  has(recordKey: Uint8Array): boolean {
    this.#enterNew();
    return this.#cache.change(recordKey) !== undefined;
  }

  /** Returns a promise for the key's latest pending change, or `undefined` if there is none. */
  storing(recordKey: Uint8Array): Promise<void> | undefined {
    this.#enterNew();
    return this.#cache.change(recordKey)?.stored;
  }

  /**
   * Returns the key's latest state. A record that passes its checksum but can't be decoded is corrupt. See `write` for `unread`.
   * Throws EngineError.
   */
  current(partition: PartitionId, recordKey: Uint8Array, unread = false): CurrentRecord {
    this.#enterNew(partition);
    const held = unread ? this.#cache.change(recordKey) : this.#cache.get(recordKey, true);
    if (held?.kind === 'pending') {
      const { bytes, stored } = held;
      return bytes === undefined ? absent : { kind: 'found', record: decodeRecord(bytes), bytes, stored };
    }
    if (!unread && (held === undefined || !this.#changes.isWalked(partition)))
      return this.#decoded(recordKey, this.#read(partition, recordKey, held));
    return this.#decoded(recordKey, this.readDisk(partition, recordKey));
  }

  /** Like `current`, but doesn't decode, so it works for any kind of record. Throws EngineError. */
  newest({ partition, recordKey }: RecordPlace, unread = false): NewestRecord {
    this.#enterNew(partition);
    const held = unread ? this.#cache.change(recordKey) : this.#cache.get(recordKey);
    if (held?.kind === 'pending') {
      const { bytes, stored } = held;
      return bytes === undefined ? { kind: 'absent', stored } : { kind: 'found', bytes, stored };
    }
    const isCached = !unread && (held === undefined || !this.#changes.isWalked(partition));
    const read = isCached ? this.#read(partition, recordKey, held) : this.readDisk(partition, recordKey);
    if (read.kind === 'found') return { kind: 'found', bytes: read.record, stored: undefined };
    return read.kind === 'absent' ? { kind: 'absent', stored: undefined } : corrupt;
  }

  /** Returns the partitions that have pending changes, possibly with repetitions. */
  pendingPartitions(): readonly PartitionId[] {
    return [...[...this.#queued].map(({ place }) => place), ...this.#new].map(({ partition }) => partition);
  }

  /** Yields the latest pending change of each key in a partition. */
  *changesIn(partition: PartitionId): Iterable<PendingChange> {
    this.#enterNew(partition);
    for (const pending of this.#queued)
      if (pending.place.partition === partition && this.#cache.isLatest(pending)) yield pending;
  }

  /** Returns the decoded record that readers see, ignoring pending changes. Throws EngineError. */
  stored(partition: PartitionId, recordKey: Uint8Array): CurrentRecord {
    return this.#decoded(recordKey, this.read(partition, recordKey));
  }

  #decoded(recordKey: Uint8Array, read: ReadRecord): CurrentRecord {
    if (read.kind !== 'found') return read.kind === 'absent' ? absent : corrupt;
    try {
      return { kind: 'found', record: read.decodedOnce(), bytes: read.record, stored: undefined };
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
      this.#rememberCorruption(nameOf(recordKey));
      return corrupt;
    }
  }

  /** Like `stored`, but doesn't decode. Throws EngineError. */
  read(partition: PartitionId, recordKey: Uint8Array): ReadRecord {
    return this.#read(partition, recordKey, this.#cache.get(recordKey));
  }

  #read(
    partition: PartitionId,
    recordKey: Uint8Array,
    held: PendingChange | CachedRecord | undefined,
  ): ReadRecord {
    if (this.#records.failure !== undefined) throw this.#records.failure;
    if (held?.kind === 'found') return held;
    const read = this.#readStored(partition, recordKey);
    // Don't cache the record while a change is pending, because it may be about to go stale.
    if (read.kind === 'found' && held === undefined) this.#cache.missed(recordKey, read.record);
    return read;
  }

  #readStored(partition: PartitionId, recordKey: Uint8Array): ReadRecord {
    const stored = this.#records.read(partition, recordKey);
    if (stored.kind === 'found') return new CachedRecord(stored.record);
    if (stored.kind === 'corrupt') this.#rememberCorruption(nameOf(recordKey));
    // The disk may have lost a record that the cache still knows.
    this.#cache.evict(recordKey);
    return stored;
  }

  /** Returns the digest of the record that `read` would return, if it is known without reading the record. Throws EngineError. */
  knownDigest(recordKey: Uint8Array): Token | undefined {
    if (this.#records.failure !== undefined) throw this.#records.failure;
    return this.#cache.digest(recordKey);
  }

  #rememberCorruption(name: string): void {
    this.#timesCorrupt++;
    if (this.#corrupt.size >= corruptMax) {
      this.#corrupt.clear();
      this.#forgottenCorruption = this.#timesCorrupt;
    }
    this.#corrupt.set(name, this.#timesCorrupt);
  }

  /**
   * Returns a number that changes whenever the key's record is found to be corrupt, and possibly at other times. If two calls
   * return the same number, the record was not restored from other replicas between those calls.
   */
  corruptionOf(recordKey: Uint8Array): number {
    if (this.#corrupt.size === 0) return this.#forgottenCorruption;
    return this.#corrupt.get(nameOf(recordKey)) ?? this.#forgottenCorruption;
  }

  /**
   * Reads the record from disk, and corrects the cache without adding the record to it. Anti-entropy and garbage collection use this
   * so that they notice lost or corrupt data while other replicas can still repair it. Throws EngineError.
   */
  readDisk(partition: PartitionId, recordKey: Uint8Array): ReadRecord {
    this.#cache.bypassed();
    const read = this.#readStored(partition, recordKey);
    if (read.kind === 'found' && this.#cache.change(recordKey) === undefined)
      this.#cache.refresh(recordKey, read.record);
    return read;
  }

  /**
   * Makes `bytes` the key's current record, and resolves when the record is stored. The caller must not modify `bytes`. `current`
   * must come from `current()` or `newest()` in the same synchronous step. Set `unread` for background work, so that the
   * record doesn't take the place of one that clients use.
   */
  write(
    place: RecordPlace,
    current: CurrentRecord | NewestRecord,
    bytes: Uint8Array,
    options: { readonly sync: boolean; readonly unread?: boolean },
  ): Promise<void> {
    this.#changes.changed(place, bytesOf(current), bytes, options.sync);
    // A copy may skip states of the key, so its index entry must be written again (see `IndexEntry.stamp`).
    const before = current.kind === 'found' && options.unread !== true ? current.bytes : undefined;
    const stored = this.#records.write(place.partition, place.recordKey, bytes, options, before);
    this.#keep(place, bytes, stored, options.unread);
    return stored;
  }

  /**
   * Stores a record for a key that has no stored or pending record. `bytes` must not change until the call
   * resolves. This is the fast path for bulk copies. Adding each record to the cache would dominate the cost, so the records are
   * added only when a caller looks up the partition's pending changes.
   */
  writeNew(place: RecordPlace, bytes: Uint8Array, sync = false): Promise<void> {
    const { partition, recordKey } = place;
    this.#changes.changed(place, undefined, bytes, sync);
    const stored = this.#records.write(partition, recordKey, bytes, { sync });
    const last = this.#new.at(-1);
    if (last?.stored === stored && last.partition === partition) {
      last.records.push({ place, bytes });
      return stored;
    }
    const together: NewRecords = { partition, stored, records: [{ place, bytes }] };
    this.#new.push(together);
    const ended = (): void => {
      this.#new = this.#new.filter((each) => each !== together);
    };
    stored.then(ended, ended);
    return stored;
  }

  /** Adds the records queued by `writeNew` to the cache, either for one partition or for all partitions. */
  #enterNew(partition?: PartitionId): void {
    if (this.#new.length === 0) return;
    const entered = this.#new.filter((each) => partition === undefined || each.partition === partition);
    if (entered.length === 0) return;
    this.#new = this.#new.filter((each) => !entered.includes(each));
    for (const { stored, records } of entered)
      for (const { place, bytes } of records) this.#keep(place, bytes, stored, true);
  }

  /**
   * Removes a record without leaving a tombstone, provided that it has no pending change and `mayRemove` returns true. Throws
   * EngineError. The removal is not fsynced, and is redone if a crash undoes it.
   */
  remove(place: RecordPlace, mayRemove: (record: VersionedRecord) => boolean): RemovedRecord {
    if (this.has(place.recordKey)) return { kind: 'kept' };
    // Bypass the cache. If the record is corrupt on disk, it must be repaired before it can be considered for removal.
    const current = this.#decoded(place.recordKey, this.readDisk(place.partition, place.recordKey));
    if (current.kind === 'absent') return { kind: 'absent' };
    if (current.kind === 'corrupt' || !mayRemove(current.record)) return { kind: 'kept' };
    return { kind: 'removed', stored: this.#remove(place, current.bytes, false) };
  }

  /** Removes any kind of record, for a bucket that was deleted. The removal is not fsynced. Throws EngineError. */
  discard(place: RecordPlace): void {
    const newest = this.newest(place, true);
    if (newest.kind !== 'absent') void this.#remove(place, bytesOf(newest), false);
  }

  /** Durably removes the record that `newest()` returned in the same synchronous step. */
  take(place: RecordPlace, newest: NewestRecord): Promise<void> {
    return this.#remove(place, bytesOf(newest), true);
  }

  /** Returns true if the record is corrupt on disk and no pending change will replace it. Throws EngineError. */
  isCorrupt({ partition, recordKey }: RecordPlace): boolean {
    if (this.has(recordKey)) return false;
    return this.#decoded(recordKey, this.readDisk(partition, recordKey)).kind === 'corrupt';
  }

  /**
   * Removes a corrupt record that no other replica has. Returns false if it is not corrupt or is being written. Throws EngineError.
   * The removal is not fsynced, and is redone if a crash undoes it.
   */
  removeCorrupt(place: RecordPlace): boolean {
    if (!this.isCorrupt(place)) return false;
    void this.#remove(place, 'corrupt', false);
    return true;
  }

  #remove(place: RecordPlace, before: Uint8Array | 'corrupt' | undefined, sync: boolean): Promise<void> {
    this.#changes.changed(place, before, undefined, sync);
    const stored = this.#records.remove(place.partition, place.recordKey, { sync });
    this.#keep(place, undefined, stored);
    return stored;
  }

  #keep(place: RecordPlace, bytes: Uint8Array | undefined, stored: Promise<void>, unread = false): void {
    const pending: Pending = { kind: 'pending', name: nameOf(place.recordKey), place, bytes, stored, unread };
    this.#cache.begin(pending);
    this.#queued.add(stored, pending);
  }

  #ended(pending: Pending, error: unknown): void {
    // If the key has a newer pending change, cache nothing, because the disk may hold either version.
    if (!this.#cache.isLatest(pending)) return;
    // It's safe to drop a failed change. The store rejects all operations after a failure, so no later write can build on it.
    this.#cache.end(pending, error === undefined ? pending.bytes : undefined, pending.unread);
  }
}

function bytesOf(current: CurrentRecord | NewestRecord): Uint8Array | 'corrupt' | undefined {
  return current.kind === 'found' ? current.bytes : current.kind === 'corrupt' ? 'corrupt' : undefined;
}
