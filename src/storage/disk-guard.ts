/**
 * Watches the free disk space, and rejects new data before the disk is full. The rules are in core/disk-reserve.ts.
 *
 * Sizes are this store's share of the disk (shared-disk.ts). Only messages give the sizes of the whole disk.
 */

import type { VersionedRecord } from '../core/causality/record.ts';
import { bytesInPlaceMax } from '../core/causality/record-growth.ts';
import {
  addsData,
  compactionReserveBytes,
  type DiskLevel,
  diskLevelOf,
  type Reserve,
  recoveryFactor,
  removesData,
  reserveOf,
} from '../core/disk-reserve.ts';
import { OperationError } from '../core/failure.ts';
import { decodeLinearizableRecord } from '../core/linearizable/linearizable-record-codec.ts';
import { isStatusKey } from '../core/linearizable/status-key.ts';
import type { Logger } from '../observe/log.ts';
import type { MeasureSpace } from './data-directory/disk-space.ts';
import { EngineError } from './engine.ts';

export interface DiskGuardDependencies {
  readonly log: Logger;
  readonly measure: MeasureSpace;
}

export interface DiskGuardOptions {
  readonly node: string;
  /** See `storage.reserve_bytes`. */
  readonly reserveBytes: number | undefined;
  /** The number of stores that share the disk, including this one. */
  readonly diskStores: number;
}

/** A write that was rejected to protect the reserve. Nothing was stored, and the store keeps working. */
export class NoSpaceError extends EngineError {
  constructor(message: string) {
    super('disk-full', message);
  }
}

const measureEveryMs = 500;
const noReserve: Reserve = { lowBytes: 0, fullBytes: 0 };

export class DiskGuard {
  readonly #deps: DiskGuardDependencies;
  readonly #options: DiskGuardOptions;
  #reusableBytes: () => number = () => 0;
  #tableBytes: () => number = () => 0;
  #valueFileBytes: () => number = () => 0;
  #onLevel: ((level: DiskLevel) => void) | undefined;
  #level: DiskLevel = 'ok';
  #freeBytes = Number.POSITIVE_INFINITY;
  /** The writes that the disk hasn't stored yet. A slow disk can have a long queue, which no measurement shows. */
  #queuedBytes = 0;
  #reserve: Reserve = noReserve;
  #hasWarnedOfReserve = false;
  /** When the next measurement is due. It is infinite during a measurement, so that calls don't pile up on a hung disk. */
  #dueMs = 0;

  constructor(dependencies: DiskGuardDependencies, options: DiskGuardOptions) {
    this.#deps = dependencies;
    this.#options = options;
  }

  /** True if this node starts no write that adds data. A full disk is also low. */
  get isLow(): boolean {
    return this.#level !== 'ok';
  }

  /** True if this node also rejects data from other nodes. */
  get isFull(): boolean {
    return this.#level === 'full';
  }

  get diskStores(): number {
    return this.#options.diskStores;
  }

  get freeBytes(): number {
    return this.#freeBytes;
  }

  get reserveBytes(): number {
    return this.#reserve.lowBytes;
  }

  get problem(): string {
    const sizes = [this.#freeBytes, this.reserveBytes, this.reserveBytes * recoveryFactor];
    const [free, reserve, needed] = sizes.map((bytes) => Math.round((this.diskStores * bytes) / 2 ** 20));
    return `the disk of ${this.#options.node} is almost full (${free} MiB free, ${reserve} MiB reserved), so the node rejects new data until ${needed} MiB is free`;
  }

  /** Calls `listener` whenever the level changes, and immediately if the disk is already low. */
  onLevel(listener: (level: DiskLevel) => void): void {
    this.#onLevel = listener;
    if (this.isLow) listener(this.#level);
  }

  /** Takes the first measurement. `reusableBytes` returns the free space inside the engine's files, and `tableBytes` the size of RocksDB's tables. */
  open(
    reusableBytes: () => number,
    tableBytes: () => number = () => 0,
    valueFileBytes: () => number = () => 0,
  ): Promise<void> {
    this.#valueFileBytes = valueFileBytes;
    this.#tableBytes = tableBytes;
    this.#reusableBytes = reusableBytes;
    return this.poll(0);
  }

  /** Measures the free space if a measurement is due. */
  async poll(nowMs: number): Promise<void> {
    if (nowMs < this.#dueMs) return;
    this.#dueMs = Number.POSITIVE_INFINITY;
    const space = await this.#deps.measure();
    this.#dueMs = nowMs + measureEveryMs;
    const tableBytes = this.#tableBytes();
    const { reserveBytes, diskStores } = this.#options;
    this.#reserve =
      space === undefined
        ? noReserve
        : reserveOf(space.size, tableBytes, reserveBytes, diskStores, this.#valueFileBytes());
    this.#warnOfSmallReserve(compactionReserveBytes(tableBytes));
    const freeBytes =
      space === undefined ? Number.POSITIVE_INFINITY : space.free / diskStores + this.#reusableBytes();
    this.#update(Math.max(0, freeBytes - this.#queuedBytes));
  }

  /** Counts a write immediately, because a fast writer could use up a small reserve between two measurements. */
  queued(bytes: number): void {
    this.#queuedBytes += bytes;
    this.#update(Math.max(0, this.#freeBytes - bytes));
  }

  /** Reports that queued writes have reached the disk, where the next measurement includes them. */
  wrote(bytes: number): void {
    this.#queuedBytes -= bytes;
  }

  /** Returns the error for a client whose write would add data while the disk is low. */
  rejection(): OperationError {
    return new OperationError({ kind: 'disk-full', outcome: 'not-applied', problem: this.problem });
  }

  /** Checks a version that this node is about to create. Throws NoSpaceError. */
  checkWrite(before: VersionedRecord | undefined, after: VersionedRecord): void {
    if (this.isLow && addsData(before, after)) throw new NoSpaceError(this.problem);
    this.checkMerge(before, after);
  }

  /** Checks a write, hint or repair from another node. Throws NoSpaceError. */
  checkMerge(before: VersionedRecord | undefined, after: VersionedRecord): void {
    if (this.isFull && !removesData(before, after)) throw new NoSpaceError(this.problem);
  }

  /** Checks a linearizable record. The same size is allowed, because a new leader rewrites a key to read it. Throws NoSpaceError. */
  checkAccept(recordKey: Uint8Array, before: Uint8Array | undefined, after: Uint8Array): void {
    // A transaction that has started must be able to end, or its keys would stay locked.
    if (!this.isFull || isStatusKey(recordKey)) return;
    const held = before === undefined ? 0 : valueBytes(before);
    if (valueBytes(after) > (held === 0 ? 0 : held + bytesInPlaceMax)) throw new NoSpaceError(this.problem);
  }

  #warnOfSmallReserve(neededBytes: number): void {
    const { fullBytes } = this.#reserve;
    if (this.#hasWarnedOfReserve || fullBytes === 0 || fullBytes >= neededBytes) return;
    this.#hasWarnedOfReserve = true;
    this.#deps.log.warn(
      { reserveBytes: this.#options.reserveBytes, neededBytes: 2 * this.diskStores * neededBytes },
      'storage.reserve_bytes is too small for the compactions of this store, so the node may stop if its disk fills up. Remove the ' +
        'setting to let the reserve grow with the store',
    );
  }

  #update(freeBytes: number): void {
    const before = this.#level;
    this.#freeBytes = freeBytes;
    this.#level = diskLevelOf(freeBytes, this.#reserve, before);
    if (this.#level === before) return;
    this.#onLevel?.(this.#level);
    if (this.isLow) this.#deps.log.warn({ disk: this.#level }, this.problem);
    else this.#deps.log.info('the disk has enough free space, so the node accepts new data again');
  }
}

/** Returns the size of a linearizable record's value, or of the value that a transaction has staged if that is larger. */
function valueBytes(record: Uint8Array): number {
  const { value, intent } = decodeLinearizableRecord(record);
  return Math.max(value?.length ?? 0, intent?.staged?.value?.length ?? 0);
}
