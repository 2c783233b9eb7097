/**
 * The records of this replica, by partition and record key (bucket, zero byte, key). Records are stored and returned encoded, and
 * core knows what they mean. Engine key: 0x01, partition as two bytes big-endian, record key. So a partition is one range, which
 * can be compared and handed over in order. These bytes may not change.
 */

import { assert } from '../../core/assert.ts';
import { allocateBytes } from '../../core/byte-slab.ts';
import { mapKeyOf } from '../../core/bytes.ts';
import type { PartitionId } from '../../core/identity.ts';
import { recordKeysOf } from '../../core/layout/record-key.ts';
import { yieldToEventLoop } from '../../env/async.ts';
import type { Env } from '../../env/env.ts';
import type { EngineError, KeyRange, StorageEngine } from '../engine.ts';
import { GroupCommit } from '../engines/group-commit.ts';
import { removeRange } from '../remove-range.ts';
import { type Crc32, openValue, sealValue } from '../value-envelope.ts';
import { entryBlocks } from './entry-blocks.ts';
import type { StoreDependencies } from './store-dependencies.ts';

/** The first byte of every engine key of a record. */
const recordPrefix = 0x01;

/** `damaged` differs from `absent`: the replica knew something, and has to get it back from its peers. */
export type StoredRead =
  | { readonly kind: 'found'; readonly record: Uint8Array }
  | { readonly kind: 'absent' }
  | { readonly kind: 'damaged' };

/** A record in a walk over the store. */
export type StoredEntry = readonly [recordKey: Uint8Array, read: StoredRead];

/** Some records of one of several partitions. */
export interface StoredBlock {
  /** The index of the partition. */
  readonly at: number;
  readonly entries: readonly StoredEntry[];
}

const absent: StoredRead = { kind: 'absent' };
const corrupt: StoredRead = { kind: 'damaged' };
const headerLength = 3;
/** The number of entries after which an iteration lets the rest of the process run. */
const entriesPerTick = 64;
/** The most damaged records that are remembered until they are repaired. */
const corruptKeysMax = 10_000;

export class RecordStore {
  readonly #engine: StorageEngine;
  readonly #crc32: Crc32;
  readonly #env: Env;
  readonly #commit: GroupCommit;
  readonly #corruptionListeners: ((recordKey: Uint8Array) => void)[] = [];
  #corruptReads = 0;
  /** The engine keys of records that were found damaged and have not been replaced since. */
  readonly #corruptKeys = new Set<string>();

  constructor(deps: StoreDependencies) {
    this.#engine = deps.engine;
    this.#crc32 = deps.crc32;
    this.#env = deps.env;
    this.#commit = deps.commit ?? new GroupCommit({ engine: deps.engine, env: deps.env });
  }

  /** The first failed write. After it, reads and writes are refused with the same error. */
  get failure(): EngineError | undefined {
    return this.#commit.failure;
  }

  /** How many reads found a damaged record since the store was opened. */
  get corruptReads(): number {
    return this.#corruptReads;
  }

  /** How many records were found damaged and have not been repaired or removed since, up to 10,000. */
  get corruptRecords(): number {
    return this.#corruptKeys.size;
  }

  /** Calls `listener` once when the first write fails. Nothing may be acknowledged any more, and the node should exit. */
  onFailure(listener: (error: EngineError) => void): void {
    this.#commit.onFailure(listener);
  }

  /** Calls `listener` with the record key of every record that is found damaged. */
  onCorrupt(listener: (recordKey: Uint8Array) => void): void {
    this.#corruptionListeners.push(listener);
  }

  /**
   * The record as it was last written. The bytes belong to the caller. Throws EngineError, because an I/O error does not mean
   * `absent`.
   */
  read(partition: PartitionId, recordKey: Uint8Array): StoredRead {
    if (this.#commit.failure !== undefined) throw this.#commit.failure;
    const engineKey = engineKeyOf(partition, recordKey);
    const value = this.#engine.get(engineKey);
    return value === undefined ? absent : this.#open(engineKey, value);
  }

  /**
   * Resolves when the record is stored: with `sync` on stable storage, otherwise when it survives the death of this process.
   * Until then a read may return the old or the new record; src/replica/pending-records.ts keeps the newest. After a rejection
   * with EngineError everything is refused. The bytes must not change until it resolves.
   */
  write(
    partition: PartitionId,
    recordKey: Uint8Array,
    record: Uint8Array,
    options: { readonly sync: boolean },
  ): Promise<void> {
    const key = engineKeyOf(partition, recordKey);
    const written = this.#commit.write(
      { kind: 'put', key, value: sealValue(this.#crc32, key, record) },
      options,
    );
    return this.#corruptKeys.size === 0 ? written : this.#replaced(key, written);
  }

  /**
   * Removes a record for good, as if it had never existed. Only for records that all replicas of the key may forget: see
   * src/replica/pending-records.ts. Resolves and rejects like `write`.
   */
  remove(partition: PartitionId, recordKey: Uint8Array, options: { readonly sync: boolean }): Promise<void> {
    const key = engineKeyOf(partition, recordKey);
    const removed = this.#commit.write({ kind: 'delete', key }, options);
    return this.#corruptKeys.size === 0 ? removed : this.#replaced(key, removed);
  }

  /** Removes all records of one bucket from a partition, or those of all buckets: see `removeRange`. Rejects with EngineError. */
  async clear(partition: PartitionId, bucket?: string): Promise<void> {
    const range =
      bucket === undefined
        ? { from: partitionStart(partition), to: partitionStart(partition + 1) }
        : bucketRange(partition, bucket);
    await removeRange({ engine: this.#engine, commit: this.#commit }, range);
    const [from, to] = [mapKeyOf(range.from), mapKeyOf(range.to)];
    for (const name of this.#corruptKeys) if (name >= from && name < to) this.#corruptKeys.delete(name);
  }

  /**
   * All records of one partition in ascending order of record keys, after the record key `after` if there is one. Shows the state
   * at the first `next()`.
   */
  entries(partition: PartitionId, after?: Uint8Array): AsyncIterable<StoredEntry> {
    const from = after === undefined ? partitionStart(partition) : behind(partition, after);
    return this.#walk({ from, to: partitionStart(partition + 1) });
  }

  /** Like `entries`, but only the records of one bucket. */
  bucketEntries(partition: PartitionId, bucket: string): AsyncIterable<StoredEntry> {
    return this.#walk(bucketRange(partition, bucket));
  }

  /**
   * The records of several partitions from the record key `from` up to, but not including, `to`, in blocks. The partitions
   * ascend. `expected`: how many records will probably be needed.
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

  async *#walk(range: Pick<KeyRange, 'from' | 'to'>): AsyncIterable<StoredEntry> {
    let count = 0;
    for await (const [key, value] of this.#engine.entries(range)) {
      if (this.#commit.failure !== undefined) throw this.#commit.failure;
      yield [key.subarray(headerLength), this.#open(key, value)];
      if (++count % entriesPerTick === 0) await yieldToEventLoop(this.#env.timers);
    }
  }

  /**
   * The record keys of one partition in a range, in ascending order. Shows the state at the first `next()`. Rejects with
   * EngineError.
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

  /** Whether there are no records at all. Rejects with EngineError. */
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
      // A walk over an earlier state may find the damage after the repair.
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
  assert(partition >= 0 && partition < 65_536, 'partition fits two bytes');
  const key = allocateBytes(headerLength + recordKey.length);
  key[0] = recordPrefix;
  key[1] = partition >> 8;
  key[2] = partition & 0xff;
  key.set(recordKey, headerLength);
  return key;
}

/** The first engine key that can come after that of `recordKey`. */
function behind(partition: PartitionId, recordKey: Uint8Array): Uint8Array {
  const key = engineKeyOf(partition, recordKey);
  const next = new Uint8Array(key.length + 1);
  next.set(key);
  return next;
}

/** The beginning of a partition's range. For the number after the last partition, the beginning of the next prefix. */
function partitionStart(partition: number): Uint8Array {
  return partition === 65_536
    ? Uint8Array.of(recordPrefix + 1, 0, 0)
    : Uint8Array.of(recordPrefix, partition >> 8, partition & 0xff);
}
