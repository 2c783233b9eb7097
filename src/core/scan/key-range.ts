/**
 * Some keys of one bucket, as requests name them (`KeyRange` in types.proto), and where their records lie. Storage orders the records of a
 * partition by record key, so a range of keys is one range of record keys, the same in every partition.
 */

import { compareBytes, equalBytes } from '../bytes.ts';
import type { PartitionId } from '../identity.ts';
import { groupedRecordKeyOf, placingPart, recordKeyOf, recordKeysOf } from '../layout/record-key.ts';

/** Which keys of a bucket are meant. Empty bytes set no bound. */
export interface KeyRange {
  /** Only keys of this group; empty: only those without one. Missing: the same, but without any bound all keys of the bucket. */
  readonly group?: Uint8Array | undefined;
  /** Only keys that begin with these bytes. */
  readonly prefix: Uint8Array;
  /** Only this key and those after it. */
  readonly start: Uint8Array;
  /** Only keys before this one. */
  readonly end: Uint8Array;
}

/** Record keys from `from` on and before `to`. There are none if `to` is not greater. */
export interface RecordRange {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
  /** Whether it is read from its last key to its first. */
  readonly reverse?: boolean;
}

const noBytes = new Uint8Array(0);

/** All keys of a bucket. */
export const allKeys: KeyRange = { prefix: noBytes, start: noBytes, end: noBytes };

/** Where the records of these keys lie in every partition. Those of a group lie in one. */
export function recordRangeOf(bucket: string, { group, prefix, start, end }: KeyRange): RecordRange {
  if (group === undefined && prefix.length + start.length + end.length === 0) return recordKeysOf(bucket);
  const recordKey = (key: Uint8Array): Uint8Array =>
    group === undefined || group.length === 0
      ? recordKeyOf(bucket, key)
      : groupedRecordKeyOf(bucket, group, key);
  const first = recordKey(prefix);
  const behind = behindPrefix(first);
  const from = recordKey(start);
  const to = end.length === 0 ? behind : recordKey(end);
  return {
    from: compareBytes(first, from) < 0 ? from : first,
    to: compareBytes(to, behind) < 0 ? to : behind,
  };
}

/** Whether all keys of the range are of one group, so that they lie in one partition: that of `from`. */
export function isOfGroup({ from }: RecordRange): boolean {
  return placingPart(from) !== from;
}

/**
 * How much of the range is done, from 0 to 1, when all partitions before this one are. A group lies in one partition, so nothing is known of it
 * before its end.
 */
export function fractionDone(range: RecordRange, partition: PartitionId, partitions: number): number {
  return isOfGroup(range) ? 0 : partition / partitions;
}

/** Whether the record of this key is in the range. */
export function isInRange({ from, to }: RecordRange, recordKey: Uint8Array): boolean {
  return compareBytes(from, recordKey) <= 0 && compareBytes(recordKey, to) < 0;
}

/** Compares record keys in the order in which the range is read. */
export function orderOf({ reverse }: RecordRange): typeof compareBytes {
  return reverse === true ? descending : compareBytes;
}

function descending(a: Uint8Array, b: Uint8Array): number {
  return compareBytes(b, a);
}

/** What is left of a range behind a record key, in the order in which it is read. */
export function rangeBehind(range: RecordRange, recordKey: Uint8Array): RecordRange {
  const { from, to } = range;
  if (range.reverse === true) return { ...range, to: compareBytes(recordKey, to) < 0 ? recordKey : to };
  const next = nextRecordKey(recordKey);
  return { from: compareBytes(next, from) < 0 ? from : next, to };
}

/** The part of a range up to a record key that lies in it, with that key. */
export function rangeThrough(range: RecordRange, recordKey: Uint8Array): RecordRange {
  if (range.reverse === true) return { ...range, from: recordKey };
  return { from: range.from, to: nextRecordKey(recordKey) };
}

/** The last key of a range that `rangeThrough` has made. */
export function lastOfThrough({ from, to, reverse }: RecordRange): Uint8Array {
  return reverse === true ? from : to.subarray(0, -1);
}

/** A record key behind which nothing is left of the range. */
export function endOfRange({ from, to, reverse }: RecordRange): Uint8Array {
  return reverse === true ? from : to;
}

/** The least bytes that are greater. */
function nextRecordKey(recordKey: Uint8Array): Uint8Array {
  const next = new Uint8Array(recordKey.length + 1);
  next.set(recordKey);
  return next;
}

/** The least bytes that are greater than all that begin with these. Every record key has a byte below 255: that behind its bucket. */
function behindPrefix(recordKey: Uint8Array): Uint8Array {
  let length = recordKey.length;
  while (recordKey[length - 1] === 0xff) length--;
  const behind = recordKey.slice(0, length);
  behind[length - 1] = (behind[length - 1] as number) + 1;
  return behind;
}

/*
 * Lists the groups of a bucket rather than their keys. Of each group the first key that is found stands for all, and the scan goes on behind the
 * last key that the group could have.
 */

/** Longer than all keys. */
const beyondKeys = new Uint8Array(1_025).fill(0xff);

/** Where the records of all keys with a group lie in every partition. */
export function groupsOf(bucket: string): RecordRange {
  const { from, to } = recordKeysOf(bucket);
  return { from: joined(from, beyondKeys), to };
}

/** Behind all keys of a record key's group, and before those of the next one. It names the group, as they do. */
export function endOfGroup(recordKey: Uint8Array): Uint8Array {
  return joined(placingPart(recordKey), beyondKeys);
}

/**
 * `keys`: those that were found, in ascending order, up to `through` (`undefined`: to the end). Returns the first of each group, and where the
 * scan goes on.
 */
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
  // Of a group in which only deletions were met so far, the next key may have a value.
  const isFound = last !== undefined && through !== undefined && equalBytes(last, placingPart(through));
  return { found, through: isFound && through !== undefined ? endOfGroup(through) : through };
}

function joined(a: Uint8Array, b: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(a.length + b.length);
  bytes.set(a);
  bytes.set(b, a.length);
  return bytes;
}
