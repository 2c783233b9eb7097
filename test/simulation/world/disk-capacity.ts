/**
 * Counts the space that a node's writes take on a disk of limited size.
 *
 * An `lsm` engine keeps overwritten and deleted entries until it compacts them. It does so after each write buffer, or when the node
 * reclaims a range. A `btree` engine reuses space, but its file never shrinks. The temporary space of a compaction isn't counted, because
 * it depends on the size of real tables.
 */

import { mapKeyOf } from '../../../src/core/bytes.ts';
import type { EngineKind, EngineOperation, KeyRange } from '../../../src/storage/engine.ts';
import type { DiskState } from './disk-state.ts';

export interface DiskCapacityOptions {
  readonly bytes: number;
  readonly writeBufferBytes: number;
  /** Called for each write that doesn't fit. */
  readonly onOverflow: (problem: string) => void;
}

export class DiskCapacity {
  /** The size of the disk, which an operator may increase. */
  bytes: number;
  kind: EngineKind = 'lsm';
  readonly #state: DiskState;
  readonly #options: DiskCapacityOptions;
  /** The bytes that await a compaction, by key. */
  readonly #garbage = new Map<string, number>();
  #deadBytes = 0;
  #bufferedBytes = 0;

  constructor(state: DiskState, options: DiskCapacityOptions) {
    this.#state = state;
    this.#options = options;
    this.bytes = options.bytes;
  }

  get usedBytes(): number {
    return this.#state.bytes + this.#deadBytes;
  }

  get freeBytes(): number {
    return Math.max(0, this.bytes - this.usedBytes);
  }

  /** See `StorageEngine.reusableBytes`. */
  get reusableBytes(): number {
    return this.kind === 'btree' ? this.#deadBytes : 0;
  }

  /** Returns false, and reports an overflow, if the disk has no room for the batch. */
  admits(operations: readonly EngineOperation[]): boolean {
    const bytes = operations.reduce((total, operation) => total + sizeOf(operation), 0);
    const roomBytes = this.freeBytes + this.reusableBytes;
    if (bytes <= roomBytes) return true;
    this.#options.onOverflow(`a write of ${bytes} bytes found only ${roomBytes} of ${this.bytes} bytes free`);
    return false;
  }

  /** Counts a batch, and calls `apply` to store it. */
  write(operations: readonly EngineOperation[], apply: () => void): void {
    if (this.kind === 'btree') {
      const fileBytes = this.usedBytes;
      apply();
      this.#deadBytes = Math.max(0, fileBytes - this.#state.bytes);
      return;
    }
    const latest = new Map<string, number>();
    for (const operation of operations) {
      const mapKey = mapKeyOf(operation.key);
      const before = this.#state.get(operation.key);
      const isPut = operation.kind === 'put';
      const replacedBytes = latest.get(mapKey) ?? (before === undefined ? 0 : sizeOf(before));
      const deadBytes = replacedBytes + (isPut ? 0 : sizeOf(operation));
      latest.set(mapKey, isPut ? sizeOf(operation) : 0);
      this.#garbage.set(mapKey, (this.#garbage.get(mapKey) ?? 0) + deadBytes);
      this.#deadBytes += deadBytes;
      this.#bufferedBytes += sizeOf(operation);
    }
    apply();
    if (this.#bufferedBytes >= this.#options.writeBufferBytes) this.clear();
  }

  /** Compacts a range. */
  reclaim({ from, to }: Pick<KeyRange, 'from' | 'to'>): void {
    const [first, end] = [mapKeyOf(from), mapKeyOf(to)];
    for (const [mapKey, bytes] of this.#garbage) {
      if (mapKey < first || mapKey >= end) continue;
      this.#garbage.delete(mapKey);
      this.#deadBytes -= bytes;
    }
  }

  /** Frees all space except that of the live entries. */
  clear(): void {
    this.#garbage.clear();
    this.#deadBytes = 0;
    this.#bufferedBytes = 0;
  }
}

function sizeOf({ key, value }: { readonly key: Uint8Array; readonly value?: Uint8Array }): number {
  return key.length + (value?.length ?? 0);
}
