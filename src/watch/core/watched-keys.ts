import { compareBytes, equalBytes, successorOf } from '../../core/bytes.ts';
import type { PartitionId } from '../../core/identity.ts';
import { allKeys, isInRange, type RecordRange, recordRangeOf } from '../../core/layout/key-range.ts';
import { bucketNameOf, placingPart, recordKeysOf } from '../../core/layout/record-key.ts';
import { type NameRange, RangeIndex } from './range-index.ts';

export type WatchedKeys =
  | { readonly kind: 'key'; readonly recordKey: Uint8Array }
  | { readonly kind: 'range'; readonly range: RecordRange };

/** Must return a string with one character per byte. */
type NameOf = (bytes: Uint8Array) => string;

export function isWatched(keys: WatchedKeys, recordKey: Uint8Array): boolean {
  return keys.kind === 'key' ? equalBytes(keys.recordKey, recordKey) : isInRange(keys.range, recordKey);
}

export function firstKeyOf(keys: WatchedKeys): Uint8Array {
  return keys.kind === 'key' ? keys.recordKey : keys.range.from;
}

export function rangeOf(keys: WatchedKeys): RecordRange {
  return keys.kind === 'key' ? { from: keys.recordKey, to: successorOf(keys.recordKey) } : keys.range;
}

export function nameRangeOf(keys: WatchedKeys, nameOf: NameOf): NameRange {
  const from = nameOf(firstKeyOf(keys));
  return { from, to: keys.kind === 'key' ? `${from}\0` : nameOf(keys.range.to) };
}

/** Returns bytes with which every watched record key begins. */
export function prefixOf(keys: WatchedKeys): Uint8Array {
  if (keys.kind === 'key') return keys.recordKey;
  const { from, to } = keys.range;
  const length = sharedLength(from, to);
  // The range of a prefix ends at that prefix with its last byte incremented.
  const isNext = to.length === length + 1 && to[length] === (from[length] as number) + 1;
  return from.subarray(0, isNext ? length + 1 : length);
}

/**
 * Returns keys that include both arguments, which must be in the same bucket. Returns `keys` itself if it includes `added`. Otherwise,
 * the result is a prefix, so that a series of calls widens it only a few times.
 */
export function widened(keys: WatchedKeys, added: WatchedKeys): WatchedKeys {
  if (includes(keys, added)) return keys;
  const prefix = prefixOf(keys);
  const bucket = bucketNameOf(firstKeyOf(keys));
  const shared = prefix.subarray(0, sharedLength(prefix, prefixOf(added)));
  // A range that starts in a key group is read from that group's partition alone, so it can't cover several groups.
  if (shared.length <= bucket.length + 1 || placingPart(shared) !== shared)
    return { kind: 'range', range: recordKeysOf(bucket) };
  const range = recordRangeOf(bucket, { ...allKeys, prefix: shared.subarray(bucket.length + 1) });
  return { kind: 'range', range };
}

function includes(keys: WatchedKeys, other: WatchedKeys): boolean {
  if (other.kind === 'key') return isWatched(keys, other.recordKey);
  if (keys.kind === 'key') return false;
  return isInRange(keys.range, other.range.from) && compareBytes(other.range.to, keys.range.to) <= 0;
}

function sharedLength(a: Uint8Array, b: Uint8Array): number {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length++;
  return length;
}

export interface ChangeWait {
  readonly keys: WatchedKeys;
  /** Called when a watched key changes. Returns true to end the wait. */
  changed(partition: PartitionId, position: number): boolean;
}

/** The readers that are waiting for a change. */
export class ChangeWaits {
  readonly #index = new RangeIndex<ChangeWait>();
  readonly #nameOf: NameOf;

  constructor(nameOf: NameOf) {
    this.#nameOf = nameOf;
  }

  add(wait: ChangeWait): void {
    this.#index.add(nameRangeOf(wait.keys, this.#nameOf), wait);
  }

  delete(wait: ChangeWait): void {
    this.#index.delete(nameRangeOf(wait.keys, this.#nameOf), wait);
  }

  changed(partition: PartitionId, recordKey: Uint8Array, position: number): void {
    if (this.#index.isEmpty) return;
    for (const wait of this.#index.itemsAt(this.#nameOf(recordKey)))
      if (wait.changed(partition, position)) this.delete(wait);
  }
}
