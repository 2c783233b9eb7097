/** Merges sorted layers into the state that they describe, and finds the layer that turns one state into another. */

import { MalformedError } from '../../core/binary.ts';
import type { Entry } from './index-entries.ts';

interface Head {
  readonly layer: number;
  readonly rest: Iterator<Entry>;
  entry: Entry;
}

/** Layers are numbered from the oldest, and the newest entry of a key wins. The caller supplies each layer one chunk at a time. */
export class LayerMerge {
  /** The next entry of each layer. The one that comes first in the merge is last. */
  readonly #heads: Head[] = [];
  readonly #wanted: number[];
  #lastKey = '';

  constructor(layers: number) {
    this.#wanted = Array.from({ length: layers }, (_, layer) => layer);
  }

  /** The layer whose next chunk must be supplied before the merge can continue. */
  get wanted(): number | undefined {
    return this.#wanted.at(-1);
  }

  get isDone(): boolean {
    return this.#wanted.length === 0 && this.#heads.length === 0;
  }

  /** Supplies the next chunk of the `wanted` layer, or `undefined` at the end of that layer. */
  supply(chunk: Iterator<Entry> | undefined): void {
    const first = chunk?.next();
    if (first?.done === true) return;
    const layer = this.#wanted.pop() as number;
    if (chunk !== undefined && first !== undefined) this.#insert({ layer, rest: chunk, entry: first.value });
  }

  /** Returns the next keys that exist, in order, and stops early when a chunk runs out. Throws MalformedError. */
  take(entriesMax: number): Entry[] {
    const entries: Entry[] = [];
    while (this.#wanted.length === 0 && entries.length < entriesMax) {
      const head = this.#heads.pop();
      if (head === undefined) break;
      const { entry } = head;
      if (entry.key < this.#lastKey) throw new MalformedError('a layer is not sorted');
      if (entry.key !== this.#lastKey && entry.hash !== undefined) entries.push(entry);
      this.#lastKey = entry.key;
      const next = head.rest.next();
      if (next.done === true) this.#wanted.push(head.layer);
      else {
        head.entry = next.value;
        this.#insert(head);
      }
    }
    return entries;
  }

  /** Most entries come from the full backup and stay in front, so a linear search beats a heap. */
  #insert(head: Head): void {
    const heads = this.#heads;
    const { key } = head.entry;
    let at = heads.length;
    for (; at > 0; at--) {
      const other = heads[at - 1] as Head;
      if (key < other.entry.key || (key === other.entry.key && head.layer > other.layer)) break;
      heads[at] = other;
    }
    heads[at] = head;
  }
}

/** A position in one batch of a sorted stream. */
export interface Cursor {
  readonly entries: readonly Entry[];
  at: number;
}

/**
 * Returns the entries that turn the `saved` state into the `scanned` one, and advances both cursors until either batch runs out.
 * `undefined` stands for a stream that has ended.
 */
export function takeChanges(saved: Cursor | undefined, scanned: Cursor | undefined): Entry[] {
  const changes: Entry[] = [];
  for (;;) {
    const before = saved?.entries[saved.at];
    const now = scanned?.entries[scanned.at];
    if ((saved !== undefined && before === undefined) || (scanned !== undefined && now === undefined))
      return changes;
    if (before !== undefined && (now === undefined || before.key < now.key)) {
      changes.push({ key: before.key, hash: undefined, record: undefined });
      (saved as Cursor).at++;
    } else if (now !== undefined) {
      const isSameKey = before?.key === now.key;
      if (!isSameKey || before.hash !== now.hash) changes.push(now);
      if (isSameKey) (saved as Cursor).at++;
      (scanned as Cursor).at++;
    } else return changes;
  }
}
