/**
 * Ordered bytes on disk: what an engine must do, and no more. What makes a store of records out of them (checksums, group commit,
 * identity) is built on top, once for all engines. `test/acceptance/engine-suite.ts` defines the contract, and the LSM, the
 * B-tree and the memory engine all pass it.
 */

import type { Random, Timers } from '../env/env.ts';

export type EngineKind = 'lsm' | 'btree' | 'memory';

export type EngineOperation =
  | { readonly kind: 'put'; readonly key: Uint8Array; readonly value: Uint8Array }
  | { readonly kind: 'delete'; readonly key: Uint8Array };

export interface KeyRange {
  /** First key, inclusive. */
  readonly from: Uint8Array;
  /** First key that is not part of the range. */
  readonly to: Uint8Array;
  readonly limit?: number;
  /** In descending order. With a limit, this returns the last entries. */
  readonly reverse?: boolean;
  /** The values are not needed, and may be empty. */
  readonly keysOnly?: boolean;
}

/** Some entries of one of several ranges. */
export interface EntryBlock {
  /** The index of the range. */
  readonly at: number;
  readonly entries: readonly (readonly [Uint8Array, Uint8Array])[];
}

/** Tells a directory from its copies. directory-marker.ts explains how, and what cannot be told. */
export interface DirectoryMark {
  /** The marks that the directory had when it was opened. A copy has none that its store knows. */
  readonly found: readonly string[];
  /** Makes a new mark durably, and returns it for the store to remember. Called once. Rejects with EngineError. */
  make(): Promise<string>;
  /** Removes the marks that were found. Only allowed when the new one is stored. */
  settle(): Promise<void>;
}

export interface StorageEngine {
  readonly kind: EngineKind;
  /** Absent where there is no directory that could be copied. */
  readonly mark?: DirectoryMark;
  /**
   * The log ended in a half-written batch, which was dropped at opening. A power failure leaves this after writes that nobody
   * acknowledged. But rotted bits at the very end look the same, and then acknowledged writes are missing. Code that relies on
   * the store's memory must assume the second (see identity-store: a new epoch floor).
   */
  readonly tailDropped: boolean;
  /** The value as this process last wrote it, or `undefined`. Synchronous. The bytes belong to the caller. Throws EngineError. */
  get(key: Uint8Array): Uint8Array | undefined;
  /**
   * Applies all operations in order, or none. With `sync` it resolves when they are on stable storage (fsync), and otherwise when
   * they survive the death of this process. Two overlapping writes may be applied in either order. The bytes must not change
   * until it resolves. If it rejects with EngineError, nobody knows whether they were applied, and the engine accepts nothing
   * more, not even reads.
   */
  write(operations: readonly EngineOperation[], options: { readonly sync: boolean }): Promise<void>;
  /**
   * Removes all keys of a range in several unsynced steps. Nobody may write there meanwhile. Rejects like `write`. Absent if
   * `write` is just as cheap.
   */
  removeRange?(range: Pick<KeyRange, 'from' | 'to'>): Promise<void>;
  /**
   * Keys and values in ascending order of bytes, unless the range says otherwise. Shows the state at the first `next()`. The
   * bytes belong to the caller.
   */
  entries(range: KeyRange): AsyncIterable<readonly [Uint8Array, Uint8Array]>;
  /** See `entryBlocks`. If this is absent, it reads the ranges one by one. */
  blocks?(ranges: readonly KeyRange[], expected: number): AsyncIterable<readonly EntryBlock[]>;
  /**
   * From now on large values are stored in files of their own, which earlier releases cannot read. Returns the minimum size of
   * such values. Absent if all values are stored with their keys: in other engines, and in directories that an earlier release
   * created.
   */
  keepLargeValuesApart?(): number;
  /** Rough number of bytes on disk (or in memory). */
  sizeBytes(): Promise<number>;
  /** Resolves when everything written so far is on stable storage, synced or not. Rejects with EngineError. */
  flush(): Promise<void>;
  close(): Promise<void>;
}

export interface EngineOptions {
  readonly kind: EngineKind;
  /** The store's directory, made if it does not exist. The memory engine ignores it. */
  readonly path: string;
  /**
   * What is checked before the store is served. `full` (the default) reads and checks every file, at about 300 MB a second. A
   * damaged store then refuses to start. `quick` checks only the logs, for stores so large that a start would take too long.
   * Other damage then shows as missing or damaged records, and with the B-tree it may end the process.
   */
  readonly integrityCheck?: 'full' | 'quick';
  /**
   * Makes engines differ, because the replicas of a key should not do their large pieces of work at the same time. Without it all
   * engines behave alike.
   */
  readonly random?: Pick<Random, 'fraction'>;
  /** For work that is better done apart from reads and writes. Without it, reads and writes wait for that work. */
  readonly timers?: Pick<Timers, 'every'>;
}

/** Opens (or creates) the engine's files under `path`, and locks them against any other process. Throws EngineError. */
export type OpenEngine = (options: EngineOptions) => Promise<StorageEngine>;

/** The kind of problem with the disk, in a form that a person can act on. */
export type EngineErrorCode =
  | 'locked' // another process has the store open
  | 'disk-full'
  | 'io-error' // read, write or fsync failed
  | 'damaged' // the engine's own files do not parse
  | 'other-engine' // the directory holds the files of another kind of engine
  | 'set-back' // it was put back to an earlier state below the file system, as the peers can prove
  | 'left-behind' // the cluster has changed its members, and this node cannot learn the new ones
  | 'outdated' // the peers have collected deletions that it has never heard of
  | 'closed';

export class EngineError extends Error {
  override readonly name = 'EngineError';
  readonly code: EngineErrorCode;
  constructor(code: EngineErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}
