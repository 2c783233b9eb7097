/**
 * Stores this replica's encoded records by partition and record key (bucket, zero byte, key).
 *
 * Engine key, which must not change: 0x01, partition (2 bytes, big-endian), record key. Each partition is therefore one contiguous
 * range that anti-entropy and partition transfers can read in order.
 */

import { assert } from '../../core/assert.ts';
import { allocateBytes } from '../../core/byte-slab.ts';
import { compareBytes, mapKeyOf, successorOf } from '../../core/bytes.ts';
import type { PartitionId } from '../../core/identity.ts';
import { recordKeysOf } from '../../core/layout/record-key.ts';
import { yieldToEventLoop } from '../../env/async.ts';
import { diskReadCount } from '../../env/disk-reads.ts';
import type { Env } from '../../env/env.ts';
import { SlowReads } from '../core/slow-reads.ts';
import type { EngineError, EngineOperation, KeyRange, StorageEngine, WriteOptions } from '../engine.ts';
import { GroupCommit } from '../engines/group-commit.ts';
import { removeRange } from '../remove-range.ts';
import { type Crc32, openValue, sealValue } from '../value-envelope.ts';
import { entryBlocks } from './entry-blocks.ts';
import { ReadFailures } from './read-failures.ts';
import type { StoreDependencies } from './store-dependencies.ts';

const recordPrefix = 0x01;

/** Unlike `absent`, `corrupt` means that the replica had a record and must recover it from its peers. */
export type StoredRead =
  | { readonly kind: 'found'; readonly record: Uint8Array }
  | { readonly kind: 'absent' }
  | { readonly kind: 'corrupt' };

export type StoredEntry = readonly [recordKey: Uint8Array, read: StoredRead];

/** Consecutive records from one partition of a multi-partition read. */
export interface StoredBlock {
  /** The index of the partition. */
  readonly at: number;
  readonly entries: readonly StoredEntry[];
}

/** Consecutive records of the whole store. */
export interface StoredPage {
  readonly entries: readonly StoredEntry[];
  readonly bytes: number;
  /** The position after the last entry, or `undefined` at the end of the store. */
  readonly next: Uint8Array | undefined;
}

/** Supplies the operation that must share a batch with a change of a record. `before` is the replaced record, if it is known. */
export interface IndexWriter {
  writing(
    partition: PartitionId,
    recordKey: Uint8Array,
    record: Uint8Array,
    before: Uint8Array | undefined,
  ): EngineOperation | undefined;
  removing(recordKey: Uint8Array): EngineOperation | undefined;
}

const absent: StoredRead = { kind: 'absent' };
const corrupt: StoredRead = { kind: 'corrupt' };
const headerLength = 3;
/** The number of entries after which an iterator yields to the event loop. */
const entriesPerTick = 64;
const keysPerBlock = 1_024;
const corruptKeysMax = 10_000;

export class RecordStore {
  readonly readFailures: ReadFailures;
  readonly #engine: StorageEngine;
  readonly #crc32: Crc32;
  readonly #env: Env;
  readonly #commit: GroupCommit;
  readonly #index: IndexWriter | undefined;
  readonly #corruptionListeners: ((recordKey: Uint8Array) => void)[] = [];
  readonly #slowReads = new SlowReads(diskReadCount);
  #corruptReads = 0;
  /** The engine keys of corrupt records that have not been replaced yet. */
  readonly #corruptKeys = new Set<string>();

  constructor(deps: StoreDependencies, index?: IndexWriter) {
    this.#index = index;
    this.#engine = deps.engine;
    this.#crc32 = deps.crc32;
    this.#env = deps.env;
    this.readFailures = new ReadFailures(deps.env);
    this.#commit = deps.commit ?? new GroupCommit({ engine: deps.engine, env: deps.env });
  }

  /** The first write error. All later reads and writes fail with it. */
  get failure(): EngineError | undefined {
    return this.#commit.failure;
  }

  /** The number of reads that have found a corrupt record since startup. */
  get corruptReads(): number {
    return this.#corruptReads;
  }

  /** The number of known corrupt records that have not been repaired or removed, capped at 10,000. */
  get corruptRecords(): number {
    return this.#corruptKeys.size;
  }

  /** Calls `listener` with the record key whenever a read finds a corrupt record. */
  onCorrupt(listener: (recordKey: Uint8Array) => void): void {
    this.#corruptionListeners.push(listener);
  }

  /** Returns the last written record. The caller owns the bytes. An I/O error throws EngineError instead of returning `absent`. */
  read(partition: PartitionId, recordKey: Uint8Array): StoredRead {
    if (this.#commit.failure !== undefined) throw this.#commit.failure;
    const engineKey = engineKeyOf(partition, recordKey);
    const { clock } = this.#env;
    const startMs = clock.monotonicMs();
    let value: Uint8Array | undefined;
    try {
      value = this.#engine.get(engineKey);
    } catch (error) {
      this.readFailures.failed();
      throw error;
    }
    this.#slowReads.record(startMs, clock.monotonicMs(), value?.length ?? 0);
    return value === undefined ? absent : this.#open(engineKey, value);
  }

  /** True if recent reads have waited for the disk, so that callers should `prefetch` first. */
  get areReadsSlow(): boolean {
    // This fault injection is safe because a prefetch only delays a request.
    return this.#slowReads.isSlow(this.#env.clock.monotonicMs()) || this.#env.rarePath('reads-seem-slow');
  }

  /** See `StorageEngine.prefetch`. */
  prefetch(partition: PartitionId, recordKey: Uint8Array): Promise<void> | undefined {
    return this.#engine.prefetch?.(engineKeyOf(partition, recordKey));
  }

  /**
   * Writes a record. With `sync`, it resolves after the fsync. Without `sync`, it resolves once the record would survive a process
   * crash. Until then, the bytes must not change, and a read may return either the old or the new record
   * (src/replica/pending-records.ts tracks the latest one). After an EngineError, all further operations fail. `before` is the
   * record that this one replaces. Passing it may save a write to the key index.
   */
  write(
    partition: PartitionId,
    recordKey: Uint8Array,
    record: Uint8Array,
    options: WriteOptions,
    before?: Uint8Array,
  ): Promise<void> {
    const key = engineKeyOf(partition, recordKey);
    const written = this.#commit.write(
      { kind: 'put', key, value: sealValue(this.#crc32, key, record) },
      options,
      this.#index?.writing(partition, recordKey, record, before),
    );
    return this.#corruptKeys.size === 0 ? written : this.#replaced(key, written);
  }

  /**
   * Removes a record without leaving a tombstone. This is safe only if no replica of the key still needs the record (see
   * src/replica/pending-records.ts). Resolves and rejects like `write`.
   */
  remove(partition: PartitionId, recordKey: Uint8Array, options: { readonly sync: boolean }): Promise<void> {
    const key = engineKeyOf(partition, recordKey);
    const removed = this.#commit.write({ kind: 'delete', key }, options, this.#index?.removing(recordKey));
    return this.#corruptKeys.size === 0 ? removed : this.#replaced(key, removed);
  }

  /** Removes a partition's records, optionally for one bucket only. See `removeRange`. Rejects with EngineError. */
  async clear(partition: PartitionId, bucket?: string): Promise<void> {
    const range =
      bucket === undefined
        ? { from: partitionStart(partition), to: partitionStart(partition + 1) }
        : bucketRange(partition, bucket);
    const index = this.#index;
    const unindex = index && ((key: Uint8Array) => index.removing(key.subarray(headerLength)));
    await removeRange({ engine: this.#engine, commit: this.#commit }, range, unindex);
    const [from, to] = [mapKeyOf(range.from), mapKeyOf(range.to)];
    for (const name of this.#corruptKeys) if (name >= from && name < to) this.#corruptKeys.delete(name);
  }

  /** Iterates over a partition in key order, starting after `after` if given. Uses a snapshot taken at the first `next()`. */
  entries(partition: PartitionId, after?: Uint8Array): AsyncIterable<StoredEntry> {
    const from = after === undefined ? partitionStart(partition) : successorOf(engineKeyOf(partition, after));
    return this.#walk({ from, to: partitionStart(partition + 1) });
  }

  /** Like `entries`, but yields only the records of one bucket. */
  bucketEntries(partition: PartitionId, bucket: string): AsyncIterable<StoredEntry> {
    return this.#walk(bucketRange(partition, bucket));
  }

  /**
   * Reads the record keys in [`from`, `to`) from several partitions, in blocks. `partitions` must be sorted. `expected` estimates
   * how many records the caller will consume.
   */
  async *blocksWithin(
    partitions: readonly PartitionId[],
    { from, to, reverse = false }: Pick<KeyRange, 'from' | 'to' | 'reverse'>,
    expected: number,
  ): AsyncIterable<readonly StoredBlock[]> {
    const ranges = partitions.map((partition) => ({
      from: engineKeyOf(partition, from),
      to: engineKeyOf(partition, to),
      reverse,
    }));
    for await (const blocks of entryBlocks(this.#engine, ranges, expected)) {
      if (this.#commit.failure !== undefined) throw this.#commit.failure;
      yield blocks.map(({ at, entries }) => ({
        at,
        entries: entries.map(([key, value]) => [key.subarray(headerLength), this.#open(key, value)] as const),
      }));
      await yieldToEventLoop(this.#env.timers);
    }
  }

  /** Like `blocksWithin`, but reads only the keys, and always in ascending order. */
  async *keysWithin(
    partitions: readonly PartitionId[],
    { from, to }: Pick<KeyRange, 'from' | 'to'>,
  ): AsyncIterable<{ readonly partition: PartitionId; readonly recordKeys: readonly Uint8Array[] }> {
    if (compareBytes(from, to) >= 0) return;
    const ranges = partitions.map((partition) => ({
      from: engineKeyOf(partition, from),
      to: engineKeyOf(partition, to),
      keysOnly: true,
    }));
    for await (const blocks of entryBlocks(this.#engine, ranges, keysPerBlock)) {
      if (this.#commit.failure !== undefined) throw this.#commit.failure;
      for (const { at, entries } of blocks)
        yield {
          partition: partitions[at] as PartitionId,
          recordKeys: entries.map(([key]) => key.subarray(headerLength)),
        };
      await yieldToEventLoop(this.#env.timers);
    }
  }

  /**
   * Reads the records from a position, or from the start of the store, until it reaches about one of the limits. Each page has its own
   * snapshot, so a slow reader keeps no old data on disk. Rejects with EngineError.
   */
  async page(
    from: Uint8Array | undefined,
    limits: { readonly keys: number; readonly bytes: number },
  ): Promise<StoredPage> {
    const range = { from: from ?? partitionStart(0), to: partitionStart(65_536) };
    const entries: StoredEntry[] = [];
    let bytes = 0;
    for await (const blocks of entryBlocks(this.#engine, [range], limits.keys)) {
      if (this.#commit.failure !== undefined) throw this.#commit.failure;
      const read = blocks.flatMap((block) => block.entries);
      for (const [key, value] of read) {
        entries.push([key.subarray(headerLength), this.#open(key, value)]);
        bytes += key.length + value.length;
      }
      const last = read.at(-1)?.[0];
      if (last !== undefined && (entries.length >= limits.keys || bytes >= limits.bytes))
        return { entries, bytes, next: successorOf(last) };
    }
    return { entries, bytes, next: undefined };
  }

  async *#walk(range: Pick<KeyRange, 'from' | 'to'>): AsyncIterable<StoredEntry> {
    let count = 0;
    for await (const [key, value] of this.#engine.entries(range)) {
      if (this.#commit.failure !== undefined) throw this.#commit.failure;
      yield [key.subarray(headerLength), this.#open(key, value)];
      if (++count % entriesPerTick === 0) await yieldToEventLoop(this.#env.timers);
    }
  }

  /**
   * Iterates over a partition's keys in a range, in order. Uses a snapshot taken at the first `next()`. Rejects with EngineError.
   */
  async *keysIn(
    partition: PartitionId,
    { from, to }: { readonly from: Uint8Array; readonly to: Uint8Array },
  ): AsyncIterable<Uint8Array> {
    const range = { from: engineKeyOf(partition, from), to: engineKeyOf(partition, to), keysOnly: true };
    let count = 0;
    for await (const [key] of this.#engine.entries(range)) {
      if (this.#commit.failure !== undefined) throw this.#commit.failure;
      yield key.subarray(headerLength);
      if (++count % entriesPerTick === 0) await yieldToEventLoop(this.#env.timers);
    }
  }

  async isEmpty(): Promise<boolean> {
    const all = { from: partitionStart(0), to: partitionStart(65_536), limit: 1 };
    for await (const _ of this.#engine.entries(all)) return false;
    return true;
  }

  async #replaced(engineKey: Uint8Array, written: Promise<void>): Promise<void> {
    await written;
    this.#corruptKeys.delete(mapKeyOf(engineKey));
  }

  #open(engineKey: Uint8Array, value: Uint8Array): StoredRead {
    const record = openValue(this.#crc32, engineKey, value);
    if (record !== undefined) {
      // The record is intact, so unmark it. An iterator on an older snapshot may have marked it as corrupt after it was repaired.
      if (this.#corruptKeys.size > 0) this.#corruptKeys.delete(mapKeyOf(engineKey));
      return { kind: 'found', record };
    }
    this.#corruptReads++;
    if (this.#corruptKeys.size < corruptKeysMax) this.#corruptKeys.add(mapKeyOf(engineKey));
    for (const listener of this.#corruptionListeners) listener(engineKey.subarray(headerLength));
    return corrupt;
  }
}

function bucketRange(partition: PartitionId, bucket: string): Pick<KeyRange, 'from' | 'to'> {
  const { from, to } = recordKeysOf(bucket);
  return { from: engineKeyOf(partition, from), to: engineKeyOf(partition, to) };
}

function engineKeyOf(partition: PartitionId, recordKey: Uint8Array): Uint8Array {
  assert(partition >= 0 && partition < 65_536, 'the partition must fit in two bytes');
  const key = allocateBytes(headerLength + recordKey.length);
  key[0] = recordPrefix;
  key[1] = partition >> 8;
  key[2] = partition & 0xff;
  key.set(recordKey, headerLength);
  return key;
}

/** Returns the first engine key of a partition. For partition 65,536, returns the start of the next prefix. */
export function partitionStart(partition: number): Uint8Array {
  return partition === 65_536
    ? Uint8Array.of(recordPrefix + 1, 0, 0)
    : Uint8Array.of(recordPrefix, partition >> 8, partition & 0xff);
}
