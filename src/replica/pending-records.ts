/**
 * Records that are decided but not yet on the disk. Writes of one key do not wait for the disk in between. The next write starts
 * from what the last one decided, and a hundred writes of a hot key share one fsync.
 *
 * Reading, deciding and queueing happen in one piece without an await, so two writes can never read the same clock and create the
 * same dot. Stores with threads need a lock for that. A write is acknowledged only after it is stored, and therefore after
 * everything that it started from. Readers get only what is on the disk.
 */

import { MalformedError } from '../core/binary.ts';
import type { VersionedRecord } from '../core/causality/record.ts';
import { decodeRecord } from '../core/causality/record-codec.ts';
import type { PartitionId } from '../core/identity.ts';
import { SharedWait } from '../core/shared-wait.ts';
import { nameOf } from '../env/key-name.ts';
import type { RecordStore, StoredRead } from '../storage/stores/record-store.ts';
import {
  CachedRecord,
  type HeldKey,
  type PendingChange,
  type RecordCache,
  type RecordPlace,
} from './record-cache.ts';

/** Writes and removals are stored in the order of the calls. */
export type Records = Pick<RecordStore, 'failure' | 'read' | 'write' | 'remove'>;

/**
 * Called for every change of a record, before the change is queued for the disk and in one piece with that. The Merkle trees in
 * production.
 */
export interface RecordChanges {
  /** `before` and `after`: the bytes of the record, `undefined` for none. `sync`: whether the change goes to stable storage. */
  changed(
    place: RecordPlace,
    before: Uint8Array | 'damaged' | undefined,
    after: Uint8Array | undefined,
    sync: boolean,
  ): void;
  /** Whether the whole partition is being read from the disk. Then `before` must be what the disk holds, including damage. */
  isWalked(partition: PartitionId): boolean;
}

/** The result of `PendingRecords.remove`. */
export type RemovedRecord =
  | { readonly kind: 'removed'; readonly stored: Promise<void> }
  /** Nothing is stored for the key. */
  | { readonly kind: 'absent' }
  /** The record is being written, fails its checksum, or `mayRemove` refused. */
  | { readonly kind: 'kept' };

/** What this replica holds for a key, including changes on their way to the disk. */
export type CurrentRecord =
  | {
      readonly kind: 'found';
      readonly record: VersionedRecord;
      readonly bytes: Uint8Array;
      /** Resolves when the record is on the disk. `undefined`: it already is. */
      readonly stored: Promise<void> | undefined;
    }
  | { readonly kind: 'absent' }
  | { readonly kind: 'damaged' };

/** The same, not decoded. */
export type NewestRecord =
  | { readonly kind: 'found'; readonly bytes: Uint8Array; readonly stored: Promise<void> | undefined }
  /** `stored`: resolves when the removal is on the disk. */
  | { readonly kind: 'absent'; readonly stored: Promise<void> | undefined }
  | { readonly kind: 'damaged' };

/** What a reader gets. */
export type ReadRecord = CachedRecord | Exclude<StoredRead, { readonly kind: 'found' }>;

/**
 * Does not contain the decoded record. Keeping its dozen objects until the disk has answered would cost the garbage collector
 * more than decoding the bytes again for the next write.
 */
interface Pending extends PendingChange {
  readonly lasting: boolean;
  readonly unread: boolean;
}

/** New records of one partition that are stored together: see `PendingRecords.writeNew`. */
interface NewRecords {
  readonly partition: PartitionId;
  readonly stored: Promise<void>;
  readonly records: { readonly place: RecordPlace; readonly bytes: Uint8Array }[];
}

/** The most damaged records that are remembered. */
const corruptMax = 1_024;
const absent: CurrentRecord = { kind: 'absent' };
const corrupt = { kind: 'damaged' } as const;

export class PendingRecords {
  readonly #records: Records;
  readonly #changes: RecordChanges;
  readonly #cache: RecordCache;
  readonly #queued = new SharedWait<Pending>((pending, error) => this.#ended(pending, error));
  /** Records on their way to the disk that are not in the cache. */
  #new: NewRecords[] = [];
  /** For each key, the number of the last time that its record was found damaged. */
  readonly #corrupt = new Map<string, number>();
  #timesCorrupt = 0;
  /** The same for all keys that are not in `#damaged`. It changes when keys are forgotten. */
  #forgottenCorruption = 0;

  constructor(records: Records, changes: RecordChanges, cache: RecordCache) {
    this.#records = records;
    this.#changes = changes;
    this.#cache = cache;
  }

  /** Keys with a write on its way to the disk. */
  get size(): number {
    return this.#new.reduce((sum, { records }) => sum + records.length, this.#cache.changes);
  }

  /** Whether a change of the record is on its way to the disk. */
  has(recordKey: Uint8Array): boolean {
    this.#enterNew();
    return this.#cache.get(nameOf(recordKey))?.change !== undefined;
  }

  /** Resolves when the newest change of the record is on the disk. `undefined`: it is. */
  storing(recordKey: Uint8Array): Promise<void> | undefined {
    this.#enterNew();
    return this.#cache.get(nameOf(recordKey))?.change?.stored;
  }

  /** Throws EngineError. Bytes that pass the store's checksum but cannot be decoded count as damaged. */
  current(partition: PartitionId, recordKey: Uint8Array): CurrentRecord {
    this.#enterNew(partition);
    const held = this.#cache.get(nameOf(recordKey));
    if (held?.change !== undefined) {
      const { bytes, stored } = held.change;
      return bytes === undefined ? absent : { kind: 'found', record: decodeRecord(bytes), bytes, stored };
    }
    if (held === undefined || !this.#changes.isWalked(partition))
      return this.#decoded(recordKey, this.#read(partition, recordKey, held));
    return this.#decoded(recordKey, this.readDisk(partition, recordKey));
  }

  /** The same as bytes, for any kind of record. Throws EngineError. */
  newest({ partition, recordKey }: RecordPlace): NewestRecord {
    this.#enterNew(partition);
    const held = this.#cache.get(nameOf(recordKey));
    if (held?.change !== undefined) {
      const { bytes, stored } = held.change;
      return bytes === undefined ? { kind: 'absent', stored } : { kind: 'found', bytes, stored };
    }
    const isCached = held === undefined || !this.#changes.isWalked(partition);
    const read = isCached ? this.#read(partition, recordKey, held) : this.readDisk(partition, recordKey);
    if (read.kind === 'found') return { kind: 'found', bytes: read.record, stored: undefined };
    return read.kind === 'absent' ? { kind: 'absent', stored: undefined } : corrupt;
  }

  /** The changes of a partition that are on their way to the disk, the newest of each key. */
  *changesIn(partition: PartitionId): Iterable<PendingChange> {
    this.#enterNew(partition);
    for (const pending of this.#queued)
      if (pending.place.partition === partition && pending.held.change === pending) yield pending;
  }

  /** What is on the disk, in the form that a reader gets. Throws EngineError. */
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

  /** The same, not decoded yet. Throws EngineError. */
  read(partition: PartitionId, recordKey: Uint8Array): ReadRecord {
    return this.#read(partition, recordKey, this.#cache.get(nameOf(recordKey)));
  }

  #read(partition: PartitionId, recordKey: Uint8Array, held: HeldKey | undefined): ReadRecord {
    if (this.#records.failure !== undefined) throw this.#records.failure;
    if (held?.record !== undefined) return held.record;
    const name = nameOf(recordKey);
    const stored = this.#records.read(partition, recordKey);
    if (stored.kind === 'damaged') this.#rememberCorruption(name);
    if (stored.kind !== 'found') return stored;
    const cached = new CachedRecord(stored.record);
    // While a change is on its way, the record that was read may be the one before it.
    if (held === undefined) this.#cache.add(name, cached);
    return cached;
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
   * A number that changes whenever the key's record is found damaged on the disk, and possibly at other times. As long as it
   * stays the same, the stored record has not been replaced by what the other replicas hold.
   */
  corruptionOf(recordKey: Uint8Array): number {
    if (this.#corrupt.size === 0) return this.#forgottenCorruption;
    return this.#corrupt.get(nameOf(recordKey)) ?? this.#forgottenCorruption;
  }

  /**
   * Reads from the disk and not from memory, which forgets the record. For callers that compare replicas or decide what may be
   * forgotten. They must see what a disk has lost or damaged while other replicas can still repair it. Throws EngineError.
   */
  readDisk(partition: PartitionId, recordKey: Uint8Array): ReadRecord {
    this.#cache.delete(nameOf(recordKey));
    return this.read(partition, recordKey);
  }

  /**
   * Makes this the current record of the key. Resolves when it is stored. `current`: the result of `current()` or `newest()`,
   * obtained in the same piece. `bytes` must not change. `lasting`: the bytes may be kept for long, because they are not part of
   * something larger, such as a message. `unread`: nobody is about to read the record, so it must not drive others out of memory.
   */
  write(
    place: RecordPlace,
    current: CurrentRecord | NewestRecord,
    bytes: Uint8Array,
    options: { readonly sync: boolean; readonly lasting?: boolean; readonly unread?: boolean },
  ): Promise<void> {
    this.#changes.changed(place, bytesOf(current), bytes, options.sync);
    const stored = this.#records.write(place.partition, place.recordKey, bytes, options);
    this.#keep(place, bytes, stored, options);
    return stored;
  }

  /**
   * Stores a record for a key that has none, stored or on its way. For records that arrive by the thousand and that nobody is
   * about to read. Not synced. Resolves when the record is stored; `bytes` must not change until then.
   *
   * Adding each of them to the cache and removing it again would cost more than everything else here. So that happens only if
   * somebody asks what is on its way in the partition.
   */
  writeNew(place: RecordPlace, bytes: Uint8Array): Promise<void> {
    const { partition, recordKey } = place;
    this.#changes.changed(place, undefined, bytes, false);
    const stored = this.#records.write(partition, recordKey, bytes, { sync: false });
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

  /** Adds the records that `writeNew` left out to the cache: those of one partition, or of all. */
  #enterNew(partition?: PartitionId): void {
    if (this.#new.length === 0) return;
    const entered = this.#new.filter((each) => partition === undefined || each.partition === partition);
    if (entered.length === 0) return;
    this.#new = this.#new.filter((each) => !entered.includes(each));
    for (const { stored, records } of entered)
      for (const { place, bytes } of records) this.#keep(place, bytes, stored, { unread: true });
  }

  /**
   * Removes a record as if it had never existed, if it is on the disk, is not being written, and `mayRemove` agrees. Throws
   * EngineError. The removal is not synced: if a crash undoes it, the record is removed again.
   */
  remove(place: RecordPlace, mayRemove: (record: VersionedRecord) => boolean): RemovedRecord {
    const name = nameOf(place.recordKey);
    if (this.has(place.recordKey)) return { kind: 'kept' };
    // Before a record is removed for good, the disk is read. If the record is damaged there, it has to be repaired before anybody
    // may judge it.
    this.#cache.delete(name);
    const current = this.stored(place.partition, place.recordKey);
    if (current.kind === 'absent') return { kind: 'absent' };
    if (current.kind === 'damaged' || !mayRemove(current.record)) return { kind: 'kept' };
    return { kind: 'removed', stored: this.#remove(place, current.bytes, false) };
  }

  /** Removes what `newest()` has just returned, in the same piece. When this resolves, the removal is on stable storage. */
  take(place: RecordPlace, newest: NewestRecord): Promise<void> {
    return this.#remove(place, bytesOf(newest), true);
  }

  /** Whether the record on the disk is damaged, and no change is on its way to replace it. Throws EngineError. */
  isCorrupt({ partition, recordKey }: RecordPlace): boolean {
    if (this.has(recordKey)) return false;
    this.#cache.delete(nameOf(recordKey));
    return this.stored(partition, recordKey).kind === 'damaged';
  }

  /**
   * Removes a damaged record of which no other replica has anything, if it is still damaged on the disk and is not being written.
   * False: it was not removed. Throws EngineError. Not synced: if a crash undoes the removal, it is done again.
   */
  removeCorrupt(place: RecordPlace): boolean {
    if (!this.isCorrupt(place)) return false;
    void this.#remove(place, 'damaged', false);
    return true;
  }

  #remove(place: RecordPlace, before: Uint8Array | 'damaged' | undefined, sync: boolean): Promise<void> {
    this.#changes.changed(place, before, undefined, sync);
    const stored = this.#records.remove(place.partition, place.recordKey, { sync });
    this.#keep(place, undefined, stored);
    return stored;
  }

  #keep(
    place: RecordPlace,
    bytes: Uint8Array | undefined,
    stored: Promise<void>,
    { lasting = false, unread = false }: { readonly lasting?: boolean; readonly unread?: boolean } = {},
  ): void {
    const held = this.#cache.held(nameOf(place.recordKey));
    const pending: Pending = { held, place, bytes, stored, lasting, unread };
    this.#cache.begin(pending);
    this.#queued.add(stored, pending);
  }

  #ended(pending: Pending, error: unknown): void {
    const { held, bytes, lasting, unread } = pending;
    // A newer change is on its way, so the disk may hold either of them.
    if (held.change !== pending) return;
    // A failed store refuses everything from then on, so nothing can start from a record that was never stored.
    const isKept = error === undefined && bytes !== undefined && !unread;
    this.#cache.end(pending, isKept ? new CachedRecord(lasting ? bytes : new Uint8Array(bytes)) : undefined);
  }
}

function bytesOf(current: CurrentRecord | NewestRecord): Uint8Array | 'damaged' | undefined {
  return current.kind === 'found' ? current.bytes : current.kind === 'damaged' ? 'damaged' : undefined;
}
