/**
 * Caches stored records and pending changes in one table, because each write needs both. A hit saves an engine read and a checksum.
 * src/replica/pending-records.ts keeps the cache consistent with the disk.
 *
 * The cache approximates LRU with two generations, because exact LRU would double the cost of a read. Accessed records move to the
 * young generation. When the young generation fills up, it replaces the old one.
 */

import type { VersionedRecord } from '../core/causality/record.ts';
import { sizeOf } from '../core/crdt/fields.ts';
import type { PartitionId } from '../core/identity.ts';
import { decodeShownRecord } from '../core/linearizable/shown-record.ts';
import { RenewedMap } from '../core/renewed-map.ts';
import { deathOfEncoded } from '../core/repair/tombstone.ts';
import { digestName64 } from '../env/xxhash.ts';

/** A stored record. Small records also cache their decoded form. */
export class CachedRecord {
  readonly kind = 'found';
  /** The stored bytes, which must not be modified. */
  readonly record: Uint8Array;
  #decoded: VersionedRecord | undefined;
  #digest: string | undefined;
  #isPerishable: boolean | undefined;

  constructor(record: Uint8Array) {
    this.record = record;
  }

  /** The record's digest, which replicas use to compare their copies. */
  get digest(): string {
    this.#digest ??= digestName64(this.record);
    return this.#digest;
  }

  /** True if every version has a TTL or is a deletion, so the record can eventually be garbage-collected. Throws MalformedError. */
  get isPerishable(): boolean {
    this.#isPerishable ??= deathOfEncoded(this.record) !== undefined;
    return this.#isPerishable;
  }

  /** The decoded record, whose values alias the stored bytes. Throws MalformedError. */
  get decoded(): VersionedRecord {
    const decoded = this.decodedOnce();
    // Cache only small results. Decoded siblings, clocks and sets are many times larger than their encoding, and the cache's size
    // limit counts only the encoded bytes.
    const { versions, clock, state } = decoded;
    const isSmall = versions.length <= 1 && clock.length <= clockKeptMax;
    if (isSmall && (state === undefined || sizeOf(state.fields) <= membersKeptMax)) this.#decoded = decoded;
    return decoded;
  }

  /**
   * Decodes the record without caching the result. Use this when the record is about to be replaced, because keeping the decoded
   * objects alive would cost more in garbage collection than decoding again. Throws MalformedError.
   */
  decodedOnce(): VersionedRecord {
    return this.#decoded ?? decodeShownRecord(this.record);
  }
}

/** The maximum vector clock length of a record that is cached in decoded form. */
const clockKeptMax = 8;
/** The maximum number of fields and members of a CRDT that is cached in decoded form. */
const membersKeptMax = 8;
/** The approximate overhead of an entry, on top of its key and record bytes. */
const entryBytes = 512;
/** The number of keys that `forget` checks per event-loop iteration. */
const namesPerTurn = 500;
/** Records larger than this share of the cache are not cached, because they would evict too many others. */
const shareMax = 1 / 32;

/** The subset of `PlacedKey` that this layer needs. */
export interface RecordPlace {
  readonly recordKey: Uint8Array;
  readonly partition: PartitionId;
}

/** A change that is queued but not yet on disk. */
export interface PendingChange {
  readonly held: HeldKey;
  readonly place: RecordPlace;
  /** `undefined` for a removal. */
  readonly bytes: Uint8Array | undefined;
  readonly stored: Promise<void>;
}

/** A cache entry, which holds either the key's latest pending change or its stored record. */
export interface HeldKey {
  readonly change: PendingChange | undefined;
  readonly record: CachedRecord | undefined;
}

class Entry implements HeldKey {
  readonly name: string;
  generation: Generation;
  change: PendingChange | undefined;
  record: CachedRecord | undefined;

  constructor(name: string, generation: Generation) {
    this.name = name;
    this.generation = generation;
  }
}

class Generation {
  readonly entries = new RenewedMap<string, Entry>();
  /** The size of the cached records. */
  bytes = 0;
  changes = 0;

  add(entry: Entry): void {
    entry.generation = this;
    this.entries.set(entry.name, entry);
    this.#count(entry, 1);
  }

  delete(entry: Entry): void {
    this.entries.delete(entry.name);
    this.#count(entry, -1);
  }

  #count({ name, change, record }: Entry, sign: 1 | -1): void {
    if (change !== undefined) this.changes += sign;
    if (record !== undefined) this.bytes += sign * bytesOf(name, record);
  }
}

export class RecordCache {
  readonly #generationBytesMax: number;
  readonly #recordBytesMax: number;
  readonly #misses: () => boolean;
  #young = new Generation();
  #old = new Generation();
  #found = 0;
  #missed = 0;

  /** A `bytesMax` of 0 disables record caching. `misses` forces a cache miss whenever it returns true. */
  constructor(bytesMax: number, misses: () => boolean = () => false) {
    this.#generationBytesMax = bytesMax / 2;
    this.#recordBytesMax = bytesMax * shareMax;
    this.#misses = misses;
  }

  /** The approximate size of the cached records. */
  get bytes(): number {
    return this.#young.bytes + this.#old.bytes;
  }

  /** The number of keys with a pending change. */
  get changes(): number {
    return this.#young.changes + this.#old.changes;
  }

  /** The numbers of cache hits and misses. */
  get counts(): { readonly found: number; readonly missed: number } {
    return { found: this.#found, missed: this.#missed };
  }

  get(name: string): HeldKey | undefined {
    // Fault injection point. Safe because the disk holds the same record.
    if (this.#misses()) this.delete(name);
    const entry = this.#entryOf(name);
    if (entry?.record === undefined) this.#missed++;
    else this.#found++;
    return entry;
  }

  #entryOf(name: string): Entry | undefined {
    const young = this.#young.entries.get(name);
    if (young !== undefined) return young;
    const old = this.#old.entries.get(name);
    if (old === undefined) return undefined;
    this.#old.delete(old);
    this.#young.add(old);
    this.#renewWhenFull();
    return old;
  }

  /** Adds a record for a key that has no entry. */
  add(name: string, record: CachedRecord): void {
    if (!this.#isKept(record)) return;
    const entry = new Entry(name, this.#young);
    entry.record = record;
    this.#young.add(entry);
    this.#renewWhenFull();
  }

  /** Evicts a record, but never a pending change. */
  delete(name: string): void {
    const entry = this.#young.entries.get(name) ?? this.#old.entries.get(name);
    if (entry !== undefined && entry.change === undefined) entry.generation.delete(entry);
  }

  /** Returns the key's entry for use with `begin`, creating it if necessary. */
  held(name: string): HeldKey {
    const known = this.#entryOf(name);
    if (known !== undefined) return known;
    const entry = new Entry(name, this.#young);
    this.#young.add(entry);
    return entry;
  }

  /** Replaces the key's entry with a pending change until `end` is called. */
  begin(change: PendingChange): void {
    const entry = change.held as Entry;
    const { generation, name, record } = entry;
    if (record !== undefined) generation.bytes -= bytesOf(name, record);
    if (entry.change === undefined) generation.changes++;
    entry.record = undefined;
    entry.change = change;
  }

  /** Marks a key's latest pending change as complete. Pass the newly stored record as `record` to cache it. */
  end({ held }: PendingChange, record: CachedRecord | undefined): void {
    const entry = held as Entry;
    const { generation, name } = entry;
    if (record === undefined || !this.#isKept(record)) {
      generation.delete(entry);
      return;
    }
    generation.changes--;
    generation.bytes += bytesOf(name, record);
    entry.change = undefined;
    entry.record = record;
    this.#renewWhenFull();
  }

  #isKept({ record }: CachedRecord): boolean {
    return record.length + entryBytes <= this.#recordBytesMax;
  }

  #renewWhenFull(): void {
    if (this.#young.bytes <= this.#generationBytesMax) return;
    const next = new Generation();
    // Keep any pending changes from the generation that is being dropped. There are rarely any, because most disk writes finish
    // long before their generation is dropped.
    if (this.#old.changes > 0)
      for (const entry of this.#old.entries.values()) if (entry.change !== undefined) next.add(entry);
    this.#old = this.#young;
    this.#young = next;
  }

  /** Evicts the records that match `isGone`, calling `nextTurn` periodically to yield. Records added concurrently may remain. */
  async forget(isGone: (recordKey: Uint8Array) => boolean, nextTurn: () => Promise<void>): Promise<void> {
    const walked = new Set<Generation>();
    let polls = 0;
    for (;;) {
      // Scan the old generation first, because records only move from old to young.
      const generation = [this.#old, this.#young].find((one) => !walked.has(one));
      if (generation === undefined) return;
      walked.add(generation);
      for (const name of generation.entries.keys()) {
        if (polls++ % namesPerTurn === 0) await nextTurn();
        if (isGone(Buffer.from(name, 'latin1'))) this.delete(name);
      }
    }
  }
}

function bytesOf(name: string, { record }: CachedRecord): number {
  return entryBytes + name.length + record.length;
}
