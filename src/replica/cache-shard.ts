/**
 * One part of the record cache, with its own index and eviction queue. Most records are kept as bytes in a `FlatMap`, and a hit
 * returns a copy. Large records are kept as objects instead, because they are expensive to copy. A few hot records are also kept as
 * objects, to avoid decoding and hashing them repeatedly.
 *
 * Eviction is first in, first out, with a second chance for records that have been used (CLOCK: Corbató, 1968).
 */

import { noEntry } from '../core/flat-index.ts';
import { chunkBytesMax, FlatMap } from '../core/flat-map.ts';
import { nameOf } from '../env/key-name.ts';
import { CachedRecord } from './cached-record.ts';

/** Larger records are kept as objects, as long as the cache has few of them. */
const smallRecordBytesMax = 4 * 1024;
/** The cache keeps about this many records as objects before it copies medium ones, because objects lengthen full collections. */
const objectsMax = 8_192;
/** Larger records are always kept as objects. Two medium records fit in a chunk. */
const mediumRecordBytesMax = 30 * 1024;
/** An upper bound on the heap memory of a `CachedRecord` with its digest and decoded form. */
const objectBytes = 4 * 1024;
/** A record becomes hot if it is hit twice within this many cache lookups, with no write to it in between. */
const hotLookupsMax = 256;
/** The hot records of all shards share this much memory. In a small cache, `hotShareMax` is the lower limit. */
const hotBytesMax = 4 * 2 ** 20;
const hotShareMax = 1 / 16;
/** Each shard has room for a few hot records, however many shards there are. */
const hotBytesMin = 8 * objectBytes;
/**
 * The maximum number of second chances per insertion, where a medium record counts as several small ones. It bounds the pause when
 * every cached record has been used.
 */
const secondChancesMax = 1_024;
/** Records larger than this share of the cache are not cached, because they would evict too many others. */
const shareMax = 1 / 32;
/** The limits for a record in a cache of several shards: a size, and a share of the shard. */
const sharded = { recordBytesMax: 2 * 2 ** 20, shareMax: 1 / 2 } as const;
/** The allowance for an entry's overhead when a record is checked against `shareMax`. */
const entryBytesMax = 512;

/**
 * The index of each entry's only numeric field. The field holds the cache's lookup count at the entry's last
 * hit, or one of the markers `unused` and `overwritten`.
 */
const lastHit = 0;
const unused = 0;
const overwritten = Number.NEGATIVE_INFINITY;

/** The records that are kept as objects, keyed by their `FlatMap` entry number. */
class RecordObjects {
  readonly #records = new Map<number, CachedRecord>();
  bytes = 0;

  get size(): number {
    return this.#records.size;
  }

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
 * An entry's key is a record key followed by a suffix of fixed length. A small record takes 24 bytes plus that key and its encoding,
 * each rounded up to a multiple of 8. The index adds 16 to 32 bytes. For a 100-byte value, that is about 260 bytes, all outside the
 * JavaScript heap. A large or hot record is charged an extra 4 KiB for its heap objects. `bytes` includes all of this and any unused
 * space, and never exceeds the limit.
 */
export class CacheShard {
  /** True if a record has been evicted to make room for another one. */
  hasOverflowed = false;
  #bytesMax: number;
  readonly #shards: number;
  /** The entry of a large record has an empty value. */
  readonly #entries: FlatMap;
  readonly #large = new RecordObjects();
  #hot = new RecordObjects();

  /** `shards` is the number of shards in the cache. */
  constructor(bytesMax: number, shards: number) {
    this.#bytesMax = bytesMax;
    this.#shards = shards;
    const chunkBytes = Math.min(chunkBytesMax, Math.floor(bytesMax / 16));
    this.#entries = new FlatMap({ numbers: 1, chunkBytes, nameOf, isLongLived: shards > 1 });
  }

  get bytes(): number {
    return this.#entries.bytes + this.#large.bytes + this.#hot.bytes;
  }

  has(recordKey: Uint8Array, suffix: Uint8Array): boolean {
    return this.#entries.find(recordKey, suffix) !== noEntry;
  }

  /** Returns the record's bytes without marking the record as used. */
  peek(recordKey: Uint8Array, suffix: Uint8Array): Uint8Array | undefined {
    const entry = this.#entries.find(recordKey, suffix);
    if (entry === noEntry) return undefined;
    return (this.#hot.get(entry) ?? this.#large.get(entry))?.record ?? this.#entries.value(entry);
  }

  /** Returns true if a record of this size can be added without evicting another one. */
  hasRoom(recordBytes: number): boolean {
    return !this.#isOverLimit(
      recordBytes + objectBytes + this.#entries.nextChunkBytes + this.#entries.nextIndexBytes,
    );
  }

  /** `lookups` is the number of lookups in the whole cache, including this one. */
  get(
    recordKey: Uint8Array,
    suffix: Uint8Array,
    lookups: number,
    isReplaced: boolean,
  ): CachedRecord | undefined {
    const entry = this.#entries.find(recordKey, suffix);
    if (entry === noEntry) return undefined;
    const before = this.#entries.number(entry, lastHit);
    this.#entries.setNumber(entry, lastHit, lookups);
    const kept = this.#hot.get(entry) ?? this.#large.get(entry);
    if (kept !== undefined) return kept;
    const bytes = this.#entries.value(entry);
    const isHot = !isReplaced && before !== unused && lookups - before <= hotLookupsMax;
    return isHot ? this.#keepHot(entry, bytes) : new CachedRecord(bytes);
  }

  /** Changes the limit, and evicts the records that no longer fit. */
  resize(bytesMax: number): void {
    this.#bytesMax = bytesMax;
    this.#makeRoom();
  }

  #keepHot(entry: number, bytes: Uint8Array): CachedRecord {
    const shardBytesMax = Math.max(hotBytesMin, hotBytesMax / this.#shards);
    const bytesMax = Math.min(shardBytesMax, this.#bytesMax * hotShareMax) - objectBytes - bytes.length;
    if (bytesMax < 0) return new CachedRecord(bytes);
    // Drop all hot records instead of tracking which one is the coldest. A record that is still hot is added
    // again on its next hit.
    if (this.#hot.bytes > bytesMax) this.#hot = new RecordObjects();
    const record = new CachedRecord(new Uint8Array(bytes));
    this.#hot.add(entry, record);
    this.#makeRoom();
    return record;
  }

  /** The caller must not modify a large record's bytes. */
  set(recordKey: Uint8Array, suffix: Uint8Array, bytes: Uint8Array): void {
    const entries = this.#entries;
    const known = entries.find(recordKey, suffix);
    if (known !== noEntry) this.#dropObjects(known);
    const hasManyObjects = this.#large.size * this.#shards >= objectsMax;
    const isFlat = bytes.length <= (hasManyObjects ? mediumRecordBytesMax : smallRecordBytesMax);
    if (known !== noEntry) {
      if (isFlat && entries.setValue(known, bytes)) {
        entries.setNumber(known, lastHit, overwritten);
        return;
      }
      entries.delete(known);
    }
    if (recordKey.length + bytes.length + entryBytesMax > this.#recordBytesMax) return;
    const entry = entries.add(recordKey, suffix, isFlat ? bytes : undefined);
    entries.setNumber(entry, lastHit, known === noEntry ? unused : overwritten);
    if (!isFlat) {
      // If `bytes` is a view of a much larger buffer, copy it, because caching the view would retain the
      // whole buffer. A record that was read from disk needs no copy, because its buffer holds only the
      // record and a checksum.
      const isView = bytes.buffer.byteLength - bytes.length > entryBytesMax;
      this.#large.add(entry, new CachedRecord(isView ? new Uint8Array(bytes) : bytes));
    }
    this.#makeRoom();
  }

  delete(recordKey: Uint8Array, suffix: Uint8Array): void {
    const entry = this.#entries.find(recordKey, suffix);
    if (entry === noEntry) return;
    this.#dropObjects(entry);
    this.#entries.delete(entry);
  }

  get #recordBytesMax(): number {
    const share = Math.min(shareMax * this.#shards, sharded.shareMax);
    return Math.max(shareMax * this.#bytesMax, Math.min(sharded.recordBytesMax, share * this.#bytesMax));
  }

  #dropObjects(entry: number): void {
    this.#hot.take(entry);
    this.#large.take(entry);
  }

  #isOverLimit(moreBytes = 0): boolean {
    // Leave room for the next chunk, so that a full shard reuses its oldest chunk instead of allocating one.
    return this.bytes + this.#entries.nextChunkBytes + moreBytes > this.#bytesMax;
  }

  #makeRoom(): void {
    const entries = this.#entries;
    let chances = secondChancesMax;
    while (this.#isOverLimit()) {
      const entry = entries.oldest();
      // `oldest` may have released enough memory.
      if (entry === noEntry || !this.#isOverLimit()) return;
      this.#hot.take(entry);
      const large = this.#large.take(entry);
      if (entries.number(entry, lastHit) === unused || chances <= 0) {
        entries.delete(entry);
        this.hasOverflowed = true;
        continue;
      }
      chances -= Math.ceil(entries.bytesOf(entry) / smallRecordBytesMax);
      const moved = entries.moveToEnd(entry);
      entries.setNumber(moved, lastHit, unused);
      if (large !== undefined) this.#large.add(moved, large);
    }
  }
}
