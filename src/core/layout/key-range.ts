/**
 * Maps a request's key range (`KeyRange` in types.proto) to record keys. Storage sorts each partition by record key, so a key range
 * is a single range of record keys that is the same in every partition.
 */

import { compareBytes, equalBytes, successorOf } from '../bytes.ts';
import type { PartitionId } from '../identity.ts';
import { groupedRecordKeyOf, placingPart, recordKeyOf, recordKeysOf } from './record-key.ts';

/** A range of keys in one bucket. An empty field sets no bound. */
export interface KeyRange {
  /**
   * The key group to select. An empty value selects ungrouped keys. If this field is undefined, a range
   * without bounds selects all keys, and a range with bounds selects only ungrouped keys.
   */
  readonly group?: Uint8Array | undefined;
  readonly prefix: Uint8Array;
  /** Inclusive. */
  readonly start: Uint8Array;
  /** Exclusive. */
  readonly end: Uint8Array;
}

/**
 * The record keys from `from` (inclusive) to `to` (exclusive). The range is empty unless `to` is greater than
 * `from`.
 */
export interface RecordRange {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
  readonly reverse?: boolean;
}

const noBytes = new Uint8Array(0);

export const allKeys: KeyRange = { prefix: noBytes, start: noBytes, end: noBytes };

export function recordRangeOf(bucket: string, { group, prefix, start, end }: KeyRange): RecordRange {
  if (group === undefined && prefix.length + start.length + end.length === 0) return recordKeysOf(bucket);
  const recordKey = (key: Uint8Array): Uint8Array =>
    group === undefined || group.length === 0
      ? recordKeyOf(bucket, key)
      : groupedRecordKeyOf(bucket, group, key);
  const first = recordKey(prefix);
  const behind = prefixEnd(first);
  const from = recordKey(start);
  const to = end.length === 0 ? behind : recordKey(end);
  return {
    from: compareBytes(first, from) < 0 ? from : first,
    to: compareBytes(to, behind) < 0 ? to : behind,
  };
}

/** Returns true if the range is within one key group, and therefore within the partition of `from`. */
export function isWithinKeyGroup({ from }: RecordRange): boolean {
  return placingPart(from) !== from;
}

/** Returns a scan's progress, from 0 to 1, at the start of this partition. A scan within one key group always reports 0. */
export function fractionDone(range: RecordRange, partition: PartitionId, partitions: number): number {
  return isWithinKeyGroup(range) ? 0 : partition / partitions;
}

export function isInRange({ from, to }: RecordRange, recordKey: Uint8Array): boolean {
  return compareBytes(from, recordKey) <= 0 && compareBytes(recordKey, to) < 0;
}

/** Returns the comparator for the range's scan order. */
export function orderOf({ reverse }: RecordRange): typeof compareBytes {
  return reverse === true ? descending : compareBytes;
}

function descending(a: Uint8Array, b: Uint8Array): number {
  return compareBytes(b, a);
}

/** Returns the rest of a range after a record key, in scan order. */
export function rangeAfter(range: RecordRange, recordKey: Uint8Array): RecordRange {
  const { from, to } = range;
  if (range.reverse === true) return { ...range, to: compareBytes(recordKey, to) < 0 ? recordKey : to };
  const next = successorOf(recordKey);
  return { from: compareBytes(next, from) < 0 ? from : next, to };
}

/** Returns the part of a range up to and including a record key, which must be in the range. */
export function rangeThrough(range: RecordRange, recordKey: Uint8Array): RecordRange {
  if (range.reverse === true) return { ...range, from: recordKey };
  return { from: range.from, to: successorOf(recordKey) };
}

/** Returns the last key of a range created by `rangeThrough`. */
export function lastOfThrough({ from, to, reverse }: RecordRange): Uint8Array {
  return reverse === true ? from : to.subarray(0, -1);
}

/** Returns a record key that marks the end of the range in scan order. A scan that resumes after this key finds nothing. */
export function endOfRange({ from, to, reverse }: RecordRange): Uint8Array {
  return reverse === true ? from : to;
}

/** Returns the exclusive upper bound of a prefix. The bound always exists, because the byte after the bucket name is never 0xff. */
export function prefixEnd(recordKey: Uint8Array): Uint8Array {
  let length = recordKey.length;
  while (recordKey[length - 1] === 0xff) length--;
  const behind = new Uint8Array(recordKey.subarray(0, length));
  behind[length - 1] = (behind[length - 1] as number) + 1;
  return behind;
}

/* To list a bucket's key groups, a scan returns the first key of each group and then skips past the group's last possible key. */

/** A suffix that sorts after every valid key. */
const beyondKeys = new Uint8Array(1_025).fill(0xff);

/** Returns the range that contains all grouped keys of a bucket. */
export function groupsOf(bucket: string): RecordRange {
  const { from, to } = recordKeysOf(bucket);
  return { from: joined(from, beyondKeys), to };
}

/** Returns a record key in the same group that sorts after all of the group's keys and before the next group. */
export function endOfGroup(recordKey: Uint8Array): Uint8Array {
  return joined(placingPart(recordKey), beyondKeys);
}

/** Returns the first key of each group, and the key to resume after. `keys` must be sorted and complete up to `through`. */
export function firstOfGroups<Found extends { readonly recordKey: Uint8Array }>(
  keys: readonly Found[],
  through: Uint8Array | undefined,
): { readonly found: readonly Found[]; readonly through: Uint8Array | undefined } {
  const found: Found[] = [];
  let last: Uint8Array | undefined;
  for (const key of keys) {
    const group = placingPart(key.recordKey);
    if (last === undefined || !equalBytes(last, group)) found.push(key);
    last = group;
  }
  // Don't skip the rest of a group if only tombstones have been found in it so far, because a later key may have a value.
  const isFound = last !== undefined && through !== undefined && equalBytes(last, placingPart(through));
  return { found, through: isFound && through !== undefined ? endOfGroup(through) : through };
}

function joined(a: Uint8Array, b: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(a.length + b.length);
  bytes.set(a);
  bytes.set(b, a.length);
  return bytes;
}
