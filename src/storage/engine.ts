/**
 * The minimal interface of an ordered key-value engine. Checksums, group commit and the store identity are built on top of it.
 * `test/acceptance/engine-suite.ts` defines the contract, which the LSM, B-tree and memory engines all satisfy.
 */

import { compareBytes } from '../core/bytes.ts';
import type { Random, Timers } from '../env/env.ts';

export type EngineKind = 'lsm' | 'btree' | 'memory';

export type EngineOperation =
  | { readonly kind: 'put'; readonly key: Uint8Array; readonly value: Uint8Array }
  | { readonly kind: 'delete'; readonly key: Uint8Array };

export interface WriteOptions {
  readonly sync: boolean;
  /**
   * With `sync`, the engine also makes its record of that sync durable before any read sees the write. The loss of the write can then
   * never pass for a torn log. This may cost a second fsync.
   */
  readonly isRecorded?: boolean | undefined;
}

export interface KeyRange {
  /** The inclusive lower bound. */
  readonly from: Uint8Array;
  /** The exclusive upper bound. */
  readonly to: Uint8Array;
  readonly limit?: number;
  /** Iterates in descending order. With a limit, the last entries of the range are returned. */
  readonly reverse?: boolean;
  /** True if the caller needs only the keys, in which case the engine may return empty values. */
  readonly keysOnly?: boolean;
  /** True if an entry costs the caller so little that the engine should deliver them in larger blocks. */
  readonly isDense?: boolean;
}

/** Consecutive entries from one range of a multi-range read. */
export interface EntryBlock {
  /** The index of the range. */
  readonly at: number;
  readonly entries: readonly (readonly [Uint8Array, Uint8Array])[];
}

/** Distinguishes a data directory from its copies. See directory-marker.ts for the mechanism and its limits. */
export interface DirectoryMark {
  /** The markers that existed at startup. If the directory is a copy, none of them matches the marker recorded in the store. */
  readonly found: readonly string[];
  /** Differs in a copy, even in a volume snapshot, but also after a reboot. Undefined if the system has no boot ID. */
  readonly location: string | undefined;
  /** Durably creates a new marker and returns it for the caller to store. Called once. Rejects with EngineError. */
  make(): Promise<string>;
  /** Removes the markers in `found`. Must not be called until the new marker is stored. */
  settle(): Promise<void>;
}

export interface ReclaimLimits {
  /** A file is rewritten only if more than this fraction of it is dead. */
  readonly deadShare: number;
  /** Returns the disk space that the copies of one file's live values may use. */
  readonly roomBytes: () => number;
  /** Called for each file that is skipped for lack of room, with the room that it needs. */
  readonly onNoRoom?: (neededBytes: number) => void;
}

export type CompactionOutcome =
  | { readonly kind: 'done' }
  /** The signal was aborted, or the engine's own compactions got in the way. The caller may try again. */
  | { readonly kind: 'interrupted' }
  /** The next step was not started. It would fit into `neededBytes`. */
  | { readonly kind: 'no-room'; readonly neededBytes: number };

/** Controls an engine whose compactions can rewrite much more than the range that they were asked for. */
export interface TableCompaction {
  /** Returns the total size of the tables, which determines how much space a compaction can need. */
  tableBytes(): number;
  /** Returns true if further deletes could make the engine start its largest compaction. `compactInSteps` clears the backlog. */
  hasDeleteBacklog(): boolean;
  /** Frees the space of all deleted and overwritten entries, in steps that fit on the disk. Rejects with EngineError. */
  compactInSteps(signal: AbortSignal): Promise<CompactionOutcome>;
}

export interface StorageEngine {
  readonly kind: EngineKind;
  /** True if the directory must be migrated before it can be written. Only its identity can be read until then. */
  readonly isReadOnly?: boolean;
  /** Resolves if the engine stops, for example because it found a corrupt table. Absent if only a write can stop the engine. */
  readonly failed?: Promise<EngineError> | undefined;
  /** Absent if the engine has no directory. */
  readonly mark?: DirectoryMark;
  /**
   * True if the end of a log was dropped at startup. Unless `Rollback` reports otherwise, it looked like an unacknowledged write that a
   * crash interrupted. Corruption right before a power failure can look the same, so open-identity-store.ts raises the epoch floor. No
   * write with `isRecorded` is among the dropped ones.
   */
  readonly tailDropped: boolean;
  /** Returns the latest value of the key, or `undefined`. The caller owns the returned bytes. Throws EngineError. */
  get(key: Uint8Array): Uint8Array | undefined;
  /**
   * Reads a key into the caches on another thread, so that a `get` soon afterward doesn't wait for the disk. Returns `undefined` if
   * there is nothing to wait for. It never fails, and it has no effect on the result of any read.
   */
  prefetch?(key: Uint8Array): Promise<void> | undefined;
  /**
   * Applies the operations atomically and in order. With `sync`, it resolves after the fsync. Without `sync`, it resolves once the
   * write would survive a process crash. Concurrent writes may be applied in either order. The bytes must not change until the call
   * resolves. After an EngineError, the outcome is unknown and the engine rejects all further calls, including reads.
   */
  write(operations: readonly EngineOperation[], options: WriteOptions): Promise<void>;
  /**
   * Removes a range in several unsynced steps. The range must not be written concurrently. Rejects like `write`. An engine omits
   * this method if deleting the keys through `write` is just as cheap.
   */
  removeRange?(range: Pick<KeyRange, 'from' | 'to'>): Promise<void>;
  /**
   * Returns the disk space of a range's deleted and overwritten entries to the file system. This rewrites the range's live entries,
   * so it temporarily needs space for them. The range may be written concurrently. Rejects with EngineError. An engine omits this
   * method if it reuses the space instead.
   */
  reclaim?(range: Pick<KeyRange, 'from' | 'to'>): Promise<void>;
  /** If this is present, `reclaim` may need as much space as the largest compaction (core/table-layout.ts). */
  readonly compaction?: TableCompaction | undefined;
  /** Rewrites the value files that are within the limits. Stops early if `signal` is aborted. Rejects with EngineError. */
  reclaimValues?(limits: ReclaimLimits, signal: AbortSignal): Promise<void>;
  /** Returns the free space inside the engine's files. This method is absent if the engine doesn't reuse space. */
  reusableBytes?(): number;
  /** Returns the total size of the files of large values. This method is absent if the engine has none. */
  valueFileBytes?(): number;
  /**
   * Iterates over a snapshot taken at the first `next()`, by default in ascending byte order. The caller owns the bytes. If an entry
   * can't be read, this rejects with EngineError before it yields any later entry, so the caller may stop at any point.
   */
  entries(range: KeyRange): AsyncIterable<readonly [Uint8Array, Uint8Array]>;
  /** Reads several ranges in blocks. If an engine omits this method, `entryBlocks` reads the ranges one by one. */
  blocks?(ranges: readonly KeyRange[], expected: number): AsyncIterable<readonly EntryBlock[]>;
  /**
   * Erases the deleted values of the keys that match `isGone`, by rewriting every value file that holds such
   * a value. Waits while the disk has no room for a file's live values, and calls `onNoRoom` before it waits. Stops early if
   * `signal` is aborted. Rejects with EngineError. This method is absent if the engine has no value files.
   */
  purgeValues?(
    isGone: (key: Uint8Array) => boolean,
    signal: AbortSignal,
    onNoRoom?: () => void,
  ): Promise<void>;
  /** Returns the memory that the indexes and filters of tables use in addition to `EngineMemory`, as far as the engine knows. */
  indexBytes?(): number;
  /** Returns the approximate size on disk (or in memory). */
  sizeBytes(): Promise<number>;
  /** Makes all previous writes durable, including unsynced ones. Rejects with EngineError. */
  flush(): Promise<void>;
  close(): Promise<void>;
}

/** The engine's share of the node's memory budget. An engine that uses only the page cache ignores it. */
export interface EngineMemory {
  /** The cache of uncompressed blocks, in addition to the operating system's page cache. */
  readonly blockCacheBytes: number;
  /** The average size of a write buffer. The engine may use three times this much for all its write buffers. */
  readonly writeBufferBytes: number;
}

export interface EngineOptions {
  readonly kind: EngineKind;
  /** The data directory, which is created if necessary. The memory engine ignores it. */
  readonly path: string;
  /**
   * The integrity check to run at startup. `full` (the default) verifies every file at about 300 MB/s and refuses to open a corrupt
   * store. `quick` verifies only the logs, and is meant for stores that are too large for a full check. Corruption elsewhere then
   * appears as missing or corrupt records, and may crash the process with the B-tree engine. RocksDB verifies every block that it
   * reads, so with `full` it checks most of a large store in the background.
   */
  readonly integrityCheck?: 'full' | 'quick';
  /** If omitted, the engine uses sizes that suit a large machine. */
  readonly memory?: EngineMemory | undefined;
  /** The number of stores that share the disk, 1 by default. The engine plans its rewrites with an equal share of the free space. */
  readonly diskStores?: number | undefined;
  /** Adds jitter so that the replicas of a key don't do heavy work at the same time. If omitted, there is no jitter. */
  readonly random?: Pick<Random, 'fraction'>;
  /** Timers for background maintenance. If omitted, the maintenance happens inline and blocks reads and writes. */
  readonly timers?: Pick<Timers, 'every'>;
  /** If omitted, an engine with a corrupt log refuses to open. */
  readonly rollback?: Rollback;
}

/** Lets a store with a corrupt log continue from the state before the corruption. Like a copy, it then takes a new replica ID. */
export interface Rollback {
  /** Returns true if other nodes can supply the missing writes. `store` has only the identity entries. */
  isAllowed(store: Pick<StorageEngine, 'get'>): boolean;
  /** `keptAt` is the folder to which the logs were copied. */
  onRollback(problem: string, keptAt: string): void;
}

/** Opens or creates the engine's files under `path` and locks out other processes. Throws EngineError. */
export type OpenEngine = (options: EngineOptions) => Promise<StorageEngine>;

/** The category of a storage error, which determines what the operator should do. Logs and peers see these codes. */
export type EngineErrorCode =
  | 'locked' // another process has the store open
  | 'disk-full'
  | 'io-error' // read, write or fsync failed
  | 'damaged' // the engine's files are corrupt
  | 'other-engine' // the directory holds the files of another kind of engine
  | 'older-members' // a member may run a release that this one can't share a cluster with
  | 'set-back' // peers have proved that the disk was rolled back to an earlier state
  | 'left-behind' // this store is no longer a member's, or this node can't discover the new members
  | 'outdated' // peers have garbage-collected tombstones that this store never received
  | 'closed';

export class EngineError extends Error {
  override readonly name = 'EngineError';
  readonly code: EngineErrorCode;
  constructor(code: EngineErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}

/** A larger write buffer means fewer, larger tables but a longer log replay at startup. */
export const defaultMemory: EngineMemory = { blockCacheBytes: 8 * 2 ** 20, writeBufferBytes: 16 * 2 ** 20 };

/** Returns the index of the first of the sorted entries, at or after `from`, whose key is not less than `key`. */
export function positionOf(entries: EntryBlock['entries'], key: Uint8Array, from = 0): number {
  let [low, high] = [from, entries.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (compareBytes(entries[middle]?.[0] as Uint8Array, key) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}
