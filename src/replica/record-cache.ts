/**
 * Caches stored records, and tracks each key's latest pending change. A hit saves an engine read and a checksum.
 * src/replica/pending-records.ts keeps the cache consistent with the disk.
 *
 * Most records are kept as bytes in a `FlatMap`, and a hit returns a copy. Large records are kept as objects
 * instead, because they are expensive to copy. A few hot records are also kept as objects, to avoid decoding
 * and hashing them repeatedly.
 *
 * Eviction is first in, first out, with a second chance for records that have been used (CLOCK: Corbató, 1968).
 */

import { noEntry } from '../core/flat-index.ts';
import { chunkBytesMax, FlatMap, flatBytesMax } from '../core/flat-map.ts';
import type { PartitionId } from '../core/identity.ts';
import { RenewedMap } from '../core/renewed-map.ts';
import { bytesOfName, nameOf } from '../env/key-name.ts';
import { CachedRecord } from './cached-record.ts';

/** Larger records are kept as objects. */
const flatRecordBytesMax = 4 * 1024;
/** An upper bound on the heap memory of a `CachedRecord` with its digest and decoded form. */
const objectBytes = 4 * 1024;
/** A record becomes hot if it is hit twice within this many cache lookups, with no write to it in between. */
const hotLookupsMax = 256;
/**
 * Two limits on the memory used by hot records: a number of bytes and a fraction of the cache. The lower one
 * applies.
 */
const hotBytesMax = 4 * 2 ** 20;
const hotShareMax = 1 / 16;
/** The maximum number of second chances per insertion. It bounds the pause when every cached record has been used. */
const secondChancesMax = 1_024;
/** The number of keys that `forget` checks per event-loop iteration. */
const keysPerIteration = 500;
/** Records larger than this share of the cache are not cached, because they would evict too many others. */
const shareMax = 1 / 32;
/** The allowance for an entry's overhead when a record is checked against `shareMax`. */
const entryBytesMax = 512;

/**
 * The index of each entry's only numeric field. The field holds the cache's lookup count at the entry's last
 * hit, or one of the markers `unused` and `overwritten`.
 */
const lastHit = 0;
const unused = 0;
const overwritten = Number.NEGATIVE_INFINITY;

/** The subset of `PlacedKey` that this layer needs. */
export interface RecordPlace {
  readonly recordKey: Uint8Array;
  readonly partition: PartitionId;
}

/** A change that is queued but not yet on disk. */
export interface PendingChange {
  readonly kind: 'pending';
  /** The result of `nameOf` for the record key. */
  readonly name: string;
  readonly place: RecordPlace;
  /** `undefined` for a removal. */
  readonly bytes: Uint8Array | undefined;
  readonly stored: Promise<void>;
}

/** The records that are kept as objects, keyed by their `FlatMap` entry number. */
class RecordObjects {
  readonly #records = new Map<number, CachedRecord>();
  bytes = 0;

  get(entry: number): CachedRecord | undefined {
    return this.bytes === 0 ? undefined : this.#records.get(entry);
  }

  add(entry: number, record: CachedRecord): void {
    this.#records.set(entry, record);
    this.bytes += objectBytes + record.record.buffer.byteLength;
  }

  take(entry: number): CachedRecord | undefined {
    const record = this.get(entry);
    if (record === undefined) return undefined;
    this.#records.delete(entry);
    this.bytes -= objectBytes + record.record.buffer.byteLength;
    return record;
  }
}

/**
 * A record of up to 4 KiB takes 24 bytes plus its record key and its encoding, each rounded up to a multiple
 * of 8. The index adds 16 to 32 bytes. For a 100-byte value, that is about 260 bytes, all outside the
 * JavaScript heap. A large or hot record is charged an extra 4 KiB for its heap objects. `bytes` includes all
 * of this and any unused space, and never exceeds the limit.
 */
export class RecordCache {
  #bytesMax: number;
  readonly #misses: () => boolean;
  /** A pending change hides the key's entry until `end` overwrites or deletes the entry. */
  readonly #changes = new RenewedMap<string, PendingChange>();
  /** The entry of a large record has an empty value. */
  readonly #entries: FlatMap;
  readonly #large = new RecordObjects();
  #hot = new RecordObjects();
  /** The number of `forget` calls in progress. */
  #scans = 0;
  #found = 0;
  #missed = 0;

  /** A `bytesMax` of 0 disables record caching. `misses` forces a cache miss whenever it returns true. */
  constructor(bytesMax: number, misses: () => boolean = () => false) {
    this.#bytesMax = bytesMax;
    this.#misses = misses;
    const chunkBytes = Math.min(chunkBytesMax, Math.floor(bytesMax / 16));
    this.#entries = new FlatMap({ numbers: 1, chunkBytes, nameOf });
  }

  /** The memory used by cached records. It excludes pending changes, which can't be evicted. */
  get bytes(): number {
    return this.#entries.bytes + this.#large.bytes + this.#hot.bytes;
  }

  /** The number of keys with a pending change. */
  get changes(): number {
    return this.#changes.size;
  }

  /** The numbers of cache hits and misses. */
  get counts(): { readonly found: number; readonly missed: number } {
    return { found: this.#found, missed: this.#missed };
  }

  /**
   * Returns the key's latest pending change if there is one, and otherwise its cached record. A small
   * record's bytes may be in a shared slab, so copy them before keeping them for a long time.
   */
  get(recordKey: Uint8Array): PendingChange | CachedRecord | undefined {
    // Fault injection point. Safe because the disk holds the same record.
    if (this.#misses()) this.evict(recordKey);
    const change = this.#changes.size === 0 ? undefined : this.#changes.get(nameOf(recordKey));
    const entry = change === undefined ? this.#entries.find(recordKey) : noEntry;
    if (entry === noEntry) {
      this.#missed++;
      return change;
    }
    const lookups = ++this.#found + this.#missed;
    const before = this.#entries.number(entry, lastHit);
    this.#entries.setNumber(entry, lastHit, lookups);
    const kept = this.#hot.get(entry) ?? this.#large.get(entry);
    if (kept !== undefined) return kept;
    const bytes = this.#entries.value(entry);
    const isHot = before !== unused && lookups - before <= hotLookupsMax;
    return isHot ? this.#keepHot(entry, bytes) : new CachedRecord(bytes);
  }

  /** Returns true if the key has a cached record or a pending change. This doesn't count as a use. */
  has(recordKey: Uint8Array): boolean {
    if (this.#misses()) this.evict(recordKey);
    return this.#entries.find(recordKey) !== noEntry || this.#changes.get(nameOf(recordKey)) !== undefined;
  }

  /** Changes the limit, and evicts the records that no longer fit. */
  resize(bytesMax: number): void {
    this.#bytesMax = bytesMax;
    this.#makeRoom();
  }

  #keepHot(entry: number, bytes: Uint8Array): CachedRecord {
    const bytesMax = Math.min(hotBytesMax, this.#bytesMax * hotShareMax) - objectBytes - bytes.length;
    if (bytesMax < 0) return new CachedRecord(bytes);
    // Drop all hot records instead of tracking which one is the coldest. A record that is still hot is added
    // again on its next hit.
    if (this.#hot.bytes > bytesMax) this.#hot = new RecordObjects();
    const record = new CachedRecord(new Uint8Array(bytes));
    this.#hot.add(entry, record);
    this.#makeRoom();
    return record;
  }

  /** Caches the record that is on disk for a key with no pending change. The caller must not modify a large record's bytes. */
  set(recordKey: Uint8Array, bytes: Uint8Array): void {
    const entries = this.#entries;
    const known = entries.find(recordKey);
    const isSmall = bytes.length <= flatRecordBytesMax;
    if (known !== noEntry) {
      this.#dropObjects(known);
      if (isSmall && entries.setValue(known, bytes)) {
        entries.setNumber(known, lastHit, overwritten);
        return;
      }
      entries.delete(known);
    }
    if (recordKey.length + bytes.length + entryBytesMax > this.#bytesMax * shareMax) return;
    const entry = entries.add(recordKey, undefined, isSmall ? bytes : undefined);
    entries.setNumber(entry, lastHit, known === noEntry ? unused : overwritten);
    if (!isSmall) {
      // If `bytes` is a view of a much larger buffer, copy it, because caching the view would retain the
      // whole buffer. A record that was read from disk needs no copy, because its buffer holds only the
      // record and a checksum.
      const isView = bytes.buffer.byteLength - bytes.length > entryBytesMax;
      this.#large.add(entry, new CachedRecord(isView ? new Uint8Array(bytes) : bytes));
    }
    this.#makeRoom();
  }

  /** Evicts a record, but never a pending change. */
  evict(recordKey: Uint8Array): void {
    const entry = this.#entries.find(recordKey);
    if (entry === noEntry) return;
    this.#dropObjects(entry);
    this.#entries.delete(entry);
  }

  /** Like `evict`, but takes the result of `nameOf`. */
  delete(name: string): void {
    this.evict(bytesOfName(name));
  }

  /** Makes `change` the key's latest pending change until `end` is called. */
  begin(change: PendingChange): void {
    this.#changes.set(change.name, change);
  }

  isLatest(change: PendingChange): boolean {
    return this.#changes.get(change.name) === change;
  }

  /** Marks a key's latest pending change as complete. Pass the newly stored record as `bytes` to cache it. */
  end({ name, place }: PendingChange, bytes: Uint8Array | undefined): void {
    this.#changes.delete(name);
    if (bytes === undefined) this.evict(place.recordKey);
    else this.set(place.recordKey, bytes);
  }

  /** Evicts the records that match `isGone`, calling `nextTurn` periodically to yield. Records added concurrently may remain. */
  async forget(isGone: (recordKey: Uint8Array) => boolean, nextTurn: () => Promise<void>): Promise<void> {
    this.#scans++;
    try {
      let checked = 0;
      for (const recordKey of this.#entries.keys()) {
        if (checked++ % keysPerIteration === 0) await nextTurn();
        if (isGone(recordKey)) this.evict(recordKey);
      }
    } finally {
      this.#scans--;
    }
  }

  #dropObjects(entry: number): void {
    this.#hot.take(entry);
    this.#large.take(entry);
  }

  #isOverLimit(): boolean {
    const entries = this.#entries;
    // Leave room for the next chunk, so that a full cache reuses its oldest chunk instead of allocating one.
    return this.bytes + entries.nextChunkBytes > this.#bytesMax || entries.bytes > flatBytesMax;
  }

  #makeRoom(): void {
    const entries = this.#entries;
    // Give no second chances while `forget` is running. A second chance moves the entry, so `forget` could
    // miss it.
    let chances = this.#scans === 0 ? secondChancesMax : 0;
    while (this.#isOverLimit()) {
      const entry = entries.oldest();
      // `oldest` may have released enough memory.
      if (entry === noEntry || !this.#isOverLimit()) return;
      this.#hot.take(entry);
      const large = this.#large.take(entry);
      if (entries.number(entry, lastHit) === unused || chances-- <= 0) {
        entries.delete(entry);
        continue;
      }
      const moved = entries.moveToEnd(entry);
      entries.setNumber(moved, lastHit, unused);
      if (large !== undefined) this.#large.add(moved, large);
    }
  }
}
