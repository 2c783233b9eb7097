/**
 * Caches stored records, and tracks each key's latest pending change. A hit saves an engine read and a checksum. Once the records no
 * longer fit, the cache also keeps the digests of many more keys, so that this replica can respond to digest reads without the disk.
 *
 * Every cached record and digest equals what is on disk, unless the key has a pending change. src/replica/pending-records.ts
 * reports each change.
 */

import { MalformedError } from '../core/binary.ts';
import { deathOfEncoded } from '../core/causality/record-death.ts';
import { hashOfKey } from '../core/flat-map.ts';
import type { PartitionId } from '../core/identity.ts';
import type { Hash64, Token } from '../core/layout/token.ts';
import { RenewedMap } from '../core/renewed-map.ts';
import { nameOf } from '../env/key-name.ts';
import { hash64, seededHash64 } from '../env/xxhash.ts';
import { CacheShard } from './cache-shard.ts';
import type { CachedRecord } from './cached-record.ts';
import type { CacheLimits } from './core/cache-limits.ts';
import { DigestTable } from './core/digest-table.ts';

/** The average shard is between one and two times this size. Its index can then double in a few milliseconds. */
const shardBytesMin = 64 * 2 ** 20;
/** A fill gives up if this many keys change while it reads. */
const changedKeysMax = 100_000;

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

export interface RecordCacheDependencies {
  readonly partitionOf: (recordKey: Uint8Array) => PartitionId;
  /** A random number. Without it, a client could choose two keys that share an entry in the digest table. */
  readonly seed: number;
  /** Evicts the record that is being looked up whenever it returns true. */
  readonly misses?: () => boolean;
}

/** Adds records that were read from a snapshot. Each method ignores a record that may have changed since the snapshot. */
export interface CacheFill {
  /** Returns false if the record doesn't fit without evicting another one. */
  addRecord(recordKey: Uint8Array, bytes: Uint8Array): boolean;
  /** Returns false if the digest table is full. */
  addDigest(recordKey: Uint8Array, bytes: Uint8Array): boolean;
}

/**
 * The entries of a partition are found only under its current generation. Starting a new one drops them all without a walk through
 * the cache. Their memory is reused as they reach the end of the eviction queue.
 */
interface Generation {
  readonly suffix: Uint8Array;
  readonly hashKey: Hash64;
  /** The number of range removals in progress. Nothing is cached during a removal. */
  readonly removals: number;
}

export class RecordCache {
  readonly #deps: RecordCacheDependencies;
  /** A pending change hides the key's entries until `end` overwrites or deletes them. */
  readonly #changes = new RenewedMap<string, PendingChange>();
  readonly #shards: readonly CacheShard[];
  readonly #digests: DigestTable;
  readonly #firstGeneration: Generation;
  readonly #generations = new Map<PartitionId, Generation>();
  #generationCount = 0;
  #sizes: CacheLimits;
  /** False while all records fit, because digests would then only cost time and memory. */
  #keepsDigests = false;
  /** The names of the keys that have changed since the current fill began. */
  #changedInFill: Set<string> | undefined;
  #lookups = 0;
  #hits = 0;
  #misses = 0;
  #bypasses = 0;

  constructor(dependencies: RecordCacheDependencies, sizes: CacheLimits) {
    this.#deps = dependencies;
    this.#sizes = sizes;
    const length = Math.max(1, Math.floor(sizes.recordBytes / shardBytesMin));
    this.#shards = Array.from(
      { length },
      (_, at) => new CacheShard(sizes.recordBytes * shareOfShard(at, length), length),
    );
    this.#digests = new DigestTable(sizes.digestBytes);
    this.#firstGeneration = this.#newGeneration(0);
  }

  /** The memory used by cached records. It excludes pending changes, which can't be evicted. */
  get bytes(): number {
    return this.#shards.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** The memory used by the digest table. */
  get digestBytes(): number {
    return this.#digests.bytes;
  }

  /** The current limits. */
  get sizes(): CacheLimits {
    return this.#sizes;
  }

  /** The number of keys with a pending change. */
  get changes(): number {
    return this.#changes.size;
  }

  /** A lookup of an absent key is neither a hit nor a miss, because a larger cache wouldn't avoid it. */
  get counts(): Readonly<Record<'lookups' | 'hits' | 'misses' | 'bypasses', number>> {
    return { lookups: this.#lookups, hits: this.#hits, misses: this.#misses, bypasses: this.#bypasses };
  }

  /** Returns the key's latest pending change. */
  change(recordKey: Uint8Array): PendingChange | undefined {
    return this.#changes.size === 0 ? undefined : this.#changes.get(nameOf(recordKey));
  }

  /**
   * Returns the key's latest pending change if there is one, and otherwise its cached record. A small
   * record's bytes may be in a shared slab, so copy them before keeping them for a long time. Set `isReplaced` if the record is about
   * to be replaced, so that it isn't worth keeping as an object.
   */
  get(recordKey: Uint8Array, isReplaced = false): PendingChange | CachedRecord | undefined {
    const lookups = ++this.#lookups;
    const change = this.change(recordKey);
    if (change !== undefined) return change;
    const { suffix } = this.#generationOf(recordKey);
    const record = this.#lookUp(recordKey, suffix).get(recordKey, suffix, lookups, isReplaced);
    if (record !== undefined) this.#hits++;
    return record;
  }

  /** Returns the digest of the stored record if the digest table has it. Records that can expire are never in the table. */
  digest(recordKey: Uint8Array): Token | undefined {
    const digest = this.peekDigest(recordKey);
    if (digest === undefined) return undefined;
    this.#lookups++;
    this.#hits++;
    return digest;
  }

  /** Like `digest`, but doesn't count as a lookup. */
  peekDigest(recordKey: Uint8Array): Token | undefined {
    if (this.#digests.size === 0 || this.change(recordKey) !== undefined) return undefined;
    return this.#digests.get(this.#generationOf(recordKey).hashKey(recordKey));
  }

  /** Returns the cached record without any side effect, so that the simulator can compare it with the disk. */
  peek(recordKey: Uint8Array): Uint8Array | undefined {
    const { suffix } = this.#generationOf(recordKey);
    return this.#shardOf(recordKey, suffix).peek(recordKey, suffix);
  }

  /** Returns true if the key has a cached record or a pending change. This doesn't count as a use. */
  has(recordKey: Uint8Array): boolean {
    const { suffix } = this.#generationOf(recordKey);
    return this.#lookUp(recordKey, suffix).has(recordKey, suffix) || this.change(recordKey) !== undefined;
  }

  /** Changes the limits, and evicts what no longer fits. */
  resize(sizes: CacheLimits): void {
    this.#sizes = sizes;
    for (const [at, shard] of this.#shards.entries())
      shard.resize(sizes.recordBytes * shareOfShard(at, this.#shards.length));
    this.#digests.resize(sizes.digestBytes);
  }

  /** Counts a read that bypasses the cache. */
  bypassed(): void {
    this.#bypasses++;
  }

  /** Counts a miss, and caches the record that a request had to read from disk. The key must have no pending change. */
  missed(recordKey: Uint8Array, bytes: Uint8Array): void {
    this.#misses++;
    this.set(recordKey, bytes);
  }

  /** Caches the record that is on disk for a key with no pending change. The caller must not modify a large record's bytes. */
  set(recordKey: Uint8Array, bytes: Uint8Array): void {
    const generation = this.#generationOf(recordKey);
    if (generation.removals > 0) return;
    const shard = this.#shardOf(recordKey, generation.suffix);
    shard.set(recordKey, generation.suffix, bytes);
    if (shard.hasOverflowed) this.#keepsDigests = true;
    if (this.#keepsDigests) this.#setDigest(recordKey, generation, bytes);
  }

  /** Like `set`, but never adds a record, so background work can't evict the records that clients use. */
  refresh(recordKey: Uint8Array, bytes: Uint8Array): void {
    const generation = this.#generationOf(recordKey);
    const { suffix } = generation;
    if (this.#shardOf(recordKey, suffix).has(recordKey, suffix)) this.set(recordKey, bytes);
    else if (this.#keepsDigests) this.#setDigest(recordKey, generation, bytes);
  }

  /** Evicts a record and its digest, but never a pending change. */
  evict(recordKey: Uint8Array): void {
    const { suffix, hashKey } = this.#generationOf(recordKey);
    this.#shardOf(recordKey, suffix).delete(recordKey, suffix);
    if (this.#digests.size > 0) this.#digests.delete(hashKey(recordKey));
    this.#noteChange(recordKey);
  }

  /** Makes `change` the key's latest pending change until `end` is called. */
  begin(change: PendingChange): void {
    this.#changes.set(change.name, change);
  }

  isLatest(change: PendingChange): boolean {
    return this.#changes.get(change.name) === change;
  }

  /** Marks a key's latest pending change as complete. `bytes` is the stored record, if there is one. See `refresh` for `unread`. */
  end({ name, place: { recordKey } }: PendingChange, bytes: Uint8Array | undefined, unread = false): void {
    this.#changes.delete(name);
    if (bytes === undefined) this.evict(recordKey);
    else if (unread) this.refresh(recordKey, bytes);
    else this.set(recordKey, bytes);
    this.#noteChange(recordKey);
  }

  /** Runs `remove`, which deletes a range of the partition's records from disk, and drops the partition's entries. */
  async whileRemoving(partition: PartitionId, remove: () => Promise<void>): Promise<void> {
    const renew = (more: number): void => {
      const removals = (this.#generations.get(partition)?.removals ?? 0) + more;
      this.#generations.set(partition, this.#newGeneration(removals));
      this.#changedInFill = undefined;
    };
    renew(1);
    try {
      await remove();
    } finally {
      renew(-1);
    }
  }

  /** Runs `read`, which must take its snapshot after this call. Starting another fill makes this one ignore all further records. */
  async fill<Result>(read: (fill: CacheFill) => Promise<Result>): Promise<Result> {
    const changed = new Set<string>();
    this.#changedInFill = changed;
    const isCurrent = (recordKey: Uint8Array): boolean =>
      this.#changedInFill === changed &&
      this.change(recordKey) === undefined &&
      (changed.size === 0 || !changed.has(nameOf(recordKey)));
    try {
      return await read({
        addRecord: (recordKey, bytes) => {
          const { suffix } = this.#generationOf(recordKey);
          const shard = this.#shardOf(recordKey, suffix);
          if (!shard.hasRoom(bytes.length)) return false;
          if (isCurrent(recordKey) && !shard.has(recordKey, suffix)) this.set(recordKey, bytes);
          return true;
        },
        addDigest: (recordKey, bytes) => {
          if (this.#digests.isFull) return false;
          this.#keepsDigests = true;
          if (isCurrent(recordKey)) this.#setDigest(recordKey, this.#generationOf(recordKey), bytes);
          return true;
        },
      });
    } finally {
      if (this.#changedInFill === changed) this.#changedInFill = undefined;
    }
  }

  #noteChange(recordKey: Uint8Array): void {
    const changed = this.#changedInFill?.add(nameOf(recordKey));
    if (changed !== undefined && changed.size > changedKeysMax) this.#changedInFill = undefined;
  }

  #setDigest(recordKey: Uint8Array, { hashKey, removals }: Generation, bytes: Uint8Array): void {
    if (removals > 0 || this.#sizes.digestBytes === 0) return;
    if (isPermanent(bytes)) this.#digests.set(hashKey(recordKey), hash64(bytes));
    else this.#digests.delete(hashKey(recordKey));
  }

  #lookUp(recordKey: Uint8Array, suffix: Uint8Array): CacheShard {
    const shard = this.#shardOf(recordKey, suffix);
    // This fault injection is safe because the disk holds the same record.
    if (this.#deps.misses?.() === true) {
      shard.delete(recordKey, suffix);
      this.#keepsDigests = true;
    }
    return shard;
  }

  #shardOf(recordKey: Uint8Array, suffix: Uint8Array): CacheShard {
    // A shard's index uses the low bits of the same hash.
    const share = (hashOfKey(recordKey, suffix) >>> 0) / 2 ** 32;
    return this.#shards[Math.floor(Math.log2(1 + share) * this.#shards.length)] as CacheShard;
  }

  #generationOf(recordKey: Uint8Array): Generation {
    if (this.#generations.size === 0) return this.#firstGeneration;
    return this.#generations.get(this.#deps.partitionOf(recordKey)) ?? this.#firstGeneration;
  }

  #newGeneration(removals: number): Generation {
    const number = this.#generationCount++;
    const suffix = new Uint8Array(Uint32Array.of(number).buffer);
    return { suffix, hashKey: seededHash64(BigInt(this.#deps.seed) + BigInt(number)), removals };
  }
}

/**
 * Returns a shard's share of the keys. The shares grow geometrically, and the last is twice the first. With equal shares, all indexes
 * would double at the same moment.
 */
function shareOfShard(at: number, shards: number): number {
  return 2 ** ((at + 1) / shards) - 2 ** (at / shards);
}

/** Returns false for a record that can be garbage-collected, because a read reports it as absent from a certain time on. */
function isPermanent(record: Uint8Array): boolean {
  try {
    return deathOfEncoded(record) === undefined;
  } catch (error) {
    // A read of the record reports the corruption.
    if (error instanceof MalformedError) return false;
    throw error;
  }
}
