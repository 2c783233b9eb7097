/**
 * Hides a batch from gets until its log is synced. RocksDB shows it earlier, when a power failure could still undo it.
 *
 * A snapshot costs the main thread more than a small batch does, so several batches share one. The state before the batch in flight
 * is that snapshot plus a copy of the batches that have completed since.
 */

import type { RocksDatabase, Transaction } from '@harperfast/rocksdb-js';
import { equalBytes } from '../../../core/bytes.ts';
import type { EngineOperation } from '../../engine.ts';
import { FieldReader, FieldWriter } from './packed-fields.ts';
import { takeSnapshot } from './rocksdb-binding.ts';

/** Gets search the batches linearly, so the batches that share a snapshot must be small. */
const sharedBytesMax = 32 * 1024;

export class SyncedReads {
  readonly #database: RocksDatabase;
  readonly #completed = new FieldWriter();
  #snapshot: Transaction | undefined;
  #hidden: readonly EngineOperation[] | undefined;

  constructor(database: RocksDatabase) {
    this.#database = database;
  }

  /** The result is valid only until the next call. */
  get(key: Uint8Array): Uint8Array | undefined {
    const snapshot = this.#snapshot;
    if (snapshot === undefined || this.#hidden === undefined) return this.#database.getSync(key);
    // If no batch has completed, the snapshot was taken for the hidden batch, which may be too large to search.
    if (this.#completed.length === 0) return snapshot.getSync(key);
    if (!this.#hidden.some((each) => equalBytes(each.key, key))) return this.#database.getSync(key);
    let latest: { readonly value: Uint8Array | undefined } | undefined;
    for (const reader = new FieldReader(this.#completed.buffer, this.#completed.length); !reader.atEnd; ) {
      const isMatch = equalBytes(reader.take(), key);
      const value = reader.takeOptional();
      if (isMatch) latest = { value };
    }
    return latest === undefined ? snapshot.getSync(key) : latest.value;
  }

  /** Call this before committing a batch that will be synced. Only one batch may be in flight. */
  hide(operations: readonly EngineOperation[]): void {
    if (this.#completed.length === 0 || !this.#fits(operations)) this.releaseSnapshot();
    this.#snapshot ??= takeSnapshot(this.#database);
    this.#hidden = operations;
  }

  /** Call this after every batch, whether or not it was synced. */
  show(operations: readonly EngineOperation[]): void {
    this.#hidden = undefined;
    if (this.#snapshot !== undefined && this.#fits(operations)) this.#completed.addOperations(operations);
    else this.releaseSnapshot();
  }

  /** Call this between batches: after any other change to the database, and before a compaction that must drop old values. */
  releaseSnapshot(): void {
    this.#snapshot?.abort();
    this.#snapshot = undefined;
    this.#completed.clear();
  }

  #fits(operations: readonly EngineOperation[]): boolean {
    let bytes = this.#completed.length;
    for (const each of operations) bytes += each.key.length + (each.kind === 'put' ? each.value.length : 0);
    return bytes <= sharedBytesMax;
  }
}
