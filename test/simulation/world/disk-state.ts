/**
 * The contents of a simulated disk, with an undo log for unsynced batches. A power failure undoes some of those batches, but a
 * process crash undoes none.
 */

import { mapKeyOf } from '../../../src/core/bytes.ts';
import type { EngineOperation } from '../../../src/storage/engine.ts';

/** One stored entry. It is immutable, so iterators and copies can share it. */
export interface DiskEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** A snapshot of a disk. */
export interface DiskCopy {
  readonly entries: ReadonlyMap<string, DiskEntry>;
  readonly marks: readonly string[];
}

/** The entries that a batch replaced, in operation order. */
interface UnsyncedBatch {
  readonly atMicros: number;
  readonly replaced: { readonly mapKey: string; readonly before: DiskEntry | undefined }[];
}

/** The operating system writes back dirty data after this long. */
const writebackMicros = 30_000_000;

export class DiskState {
  /** The directory's marker files (src/storage/data-directory/directory-marker.ts). Changes to them are synced. */
  marks: string[] = [];
  #entries = new Map<string, DiskEntry>();
  #unsynced: UnsyncedBatch[] = [];
  /** The map's keys in byte order. Reset to `undefined` when a key is added or removed. */
  #sorted: string[] | undefined;
  #bytes = 0;
  #appliedBatches = 0;

  /** The total size of all keys and values. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The number of batches ever applied, including those that were lost later. */
  get appliedBatches(): number {
    return this.#appliedBatches;
  }

  /** The number of batches that a power failure could lose. */
  get unsyncedBatches(): number {
    return this.#unsynced.length;
  }

  get(key: Uint8Array): DiskEntry | undefined {
    return this.#entries.get(mapKeyOf(key));
  }

  /** Returns the entry that would remain if a power failure lost every unsynced batch. */
  durable(key: Uint8Array): DiskEntry | undefined {
    const mapKey = mapKeyOf(key);
    for (const { replaced } of this.#unsynced) {
      for (const change of replaced) if (change.mapKey === mapKey) return change.before;
    }
    return this.#entries.get(mapKey);
  }

  /** Returns the entries in [from, to) in ascending order. */
  range(from: Uint8Array, to: Uint8Array, limit: number = Number.POSITIVE_INFINITY): DiskEntry[] {
    this.#sorted ??= [...this.#entries.keys()].sort();
    const sorted = this.#sorted;
    const end = mapKeyOf(to);
    const found: DiskEntry[] = [];
    for (let i = positionOf(sorted, mapKeyOf(from)); i < sorted.length && found.length < limit; i++) {
      const mapKey = sorted[i] as string;
      if (mapKey >= end) break;
      found.push(this.#entries.get(mapKey) as DiskEntry);
    }
    return found;
  }

  /** Applies a batch without syncing it. Keys and values are not copied. */
  apply(operations: readonly EngineOperation[], nowMicros: number): void {
    const replaced: UnsyncedBatch['replaced'] = [];
    for (const operation of operations) {
      const mapKey = mapKeyOf(operation.key);
      const before = this.#entries.get(mapKey);
      replaced.push({ mapKey, before });
      this.#set(mapKey, before, operation.kind === 'put' ? operation : undefined);
    }
    this.writeBack(nowMicros);
    this.#unsynced.push({ atMicros: nowMicros, replaced });
    this.#appliedBatches++;
  }

  /** Marks as durable the batches that the operating system has written back by now. */
  writeBack(nowMicros: number): void {
    const isDirty = (batch: UnsyncedBatch): boolean => batch.atMicros > nowMicros - writebackMicros;
    const [first] = this.#unsynced;
    if (first === undefined || isDirty(first)) return;
    const dirty = this.#unsynced.findIndex(isDirty);
    this.#unsynced.splice(0, dirty < 0 ? this.#unsynced.length : dirty);
  }

  /** Makes all applied batches durable. */
  sync(): void {
    if (this.#unsynced.length > 0) this.#unsynced = [];
  }

  /** Undoes all unsynced batches except the first `kept`, which become durable. */
  loseUnsynced(kept: number): void {
    const lost = this.#unsynced.splice(kept);
    for (let i = lost.length - 1; i >= 0; i--) {
      const { replaced } = lost[i] as UnsyncedBatch;
      for (let j = replaced.length - 1; j >= 0; j--) {
        const { mapKey, before } = replaced[j] as UnsyncedBatch['replaced'][number];
        this.#set(mapKey, this.#entries.get(mapKey), before);
      }
    }
    this.sync();
  }

  /** Corrupts an existing entry, bypassing the undo log. */
  replaceValue(entry: DiskEntry, value: Uint8Array): void {
    this.#entries.set(mapKeyOf(entry.key), { key: entry.key, value });
  }

  copy(): DiskCopy {
    return { entries: new Map(this.#entries), marks: [...this.marks] };
  }

  /**
   * Replaces the contents with `copy`, or empties the disk. Copied marker files count as different, because they get new inodes. A
   * volume snapshot preserves them (`keepsMarks`).
   */
  reset(copy: DiskCopy = { entries: new Map(), marks: [] }, keepsMarks = false): void {
    this.#entries = new Map(copy.entries);
    this.marks = copy.marks.map((mark) => (keepsMarks ? mark : `copy of ${mark}`));
    this.#unsynced = [];
    this.#sorted = undefined;
    this.#bytes = 0;
    for (const { key, value } of copy.entries.values()) this.#bytes += key.length + value.length;
  }

  #set(mapKey: string, before: DiskEntry | undefined, after: DiskEntry | undefined): void {
    if (before !== undefined) this.#bytes -= before.key.length + before.value.length;
    if (after === undefined) {
      if (before !== undefined && this.#entries.delete(mapKey)) this.#sorted = undefined;
      return;
    }
    if (before === undefined) this.#sorted = undefined;
    this.#entries.set(mapKey, { key: after.key, value: after.value });
    this.#bytes += after.key.length + after.value.length;
  }
}

/** Returns the index of the first element that is not less than `wanted`. */
function positionOf(sorted: readonly string[], wanted: string): number {
  let low = 0;
  let high = sorted.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((sorted[middle] as string) < wanted) low = middle + 1;
    else high = middle;
  }
  return low;
}
