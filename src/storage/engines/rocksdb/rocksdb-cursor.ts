/** Reads ranges in short steps. The binding's iterators are synchronous, so this runs on the storage thread. */

import type { RocksDatabase, Transaction } from '@harperfast/rocksdb-js';
import type { KeyRange } from '../../engine.ts';
import { boundOf, takeSnapshot } from './rocksdb-binding.ts';

interface Found {
  readonly key: Uint8Array;
  readonly value?: Uint8Array;
}

/** Receives an entry and the index of its range. The bytes are valid only during the call. */
export type EntryVisitor = (entry: Found, at: number) => void;

/** A new iterator costs as much as reading this many entries. The binding can't move an existing one. */
const entriesPerSeek = 8;

/** The front log's other entries are gone before a cursor can reach them, but the number of its last attachment stays. */
const hiddenKey = Buffer.from('\0format\0\0\0');

function isHidden(key: Uint8Array): boolean {
  return key[0] === 0 && hiddenKey.equals(key);
}

export class Cursor {
  readonly #database: RocksDatabase;
  readonly #snapshot: Transaction | undefined;
  readonly #ranges: readonly KeyRange[];
  #iterator: Iterator<Found> | undefined;
  #at = 0;
  /** The number of entries that the iterator has read in the gap before the current range. */
  #skipped = 0;

  /**
   * The ranges must be sorted and disjoint. A reverse range must be the only one. Their limits are ignored. A cursor without a
   * snapshot may see later writes. It lets compactions drop old values, but still keeps their input tables on disk.
   */
  constructor(database: RocksDatabase, ranges: readonly KeyRange[], options: { readonly snapshot: boolean }) {
    this.#database = database;
    this.#snapshot = options.snapshot ? takeSnapshot(database) : undefined;
    this.#ranges = ranges;
  }

  get hasSnapshot(): boolean {
    return this.#snapshot !== undefined;
  }

  get isDone(): boolean {
    return this.#at >= this.#ranges.length;
  }

  /** Reads one entry, and visits it unless it lies between two ranges. Throws if the entry is unreadable. */
  step(visit: EntryVisitor): void {
    this.#iterator ??= this.#seek();
    const next = this.#iterator.next();
    if (next.done === true) this.#at = this.#ranges.length;
    else if (isHidden(next.value.key)) return;
    else if (this.#ranges.length === 1 || this.#advanceTo(next.value.key)) visit(next.value, this.#at);
    else if (++this.#skipped >= entriesPerSeek) this.#closeIterator();
  }

  close(): void {
    this.#closeIterator();
    this.#snapshot?.abort();
  }

  get #range(): KeyRange {
    return this.#ranges[this.#at] as KeyRange;
  }

  /** Moves to the first range that ends after the key, and returns true if that range contains the key. */
  #advanceTo(key: Uint8Array): boolean {
    while (Buffer.compare(key, this.#range.to) >= 0) {
      this.#at++;
      this.#skipped = 0;
    }
    return Buffer.compare(key, this.#range.from) >= 0;
  }

  #seek(): Iterator<Found> {
    const { reverse = false, keysOnly = false } = this.#range;
    const from = boundOf(this.#range.from);
    const { to } = this.#ranges.at(-1) as KeyRange;
    if (Buffer.compare(from, to) >= 0) return [].values();
    const entries = (this.#snapshot ?? this.#database).getRange({
      start: reverse ? to : from,
      end: reverse ? from : to,
      reverse,
      // These two options refer to the lower and the upper bound, even in reverse.
      exclusiveStart: false,
      inclusiveEnd: false,
      values: !keysOnly,
    });
    return (entries as Iterable<Found>)[Symbol.iterator]();
  }

  #closeIterator(): void {
    this.#iterator?.return?.();
    this.#iterator = undefined;
  }
}
