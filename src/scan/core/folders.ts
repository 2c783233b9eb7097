/** Groups the keys of a scan into folders. A folder is named by the part of the record key that all of its keys share. */

import { compareBytes } from '../../core/bytes.ts';
import { prefixEnd, type RecordRange, rangeAfter } from '../../core/layout/key-range.ts';
import { placingPart } from '../../core/layout/record-key.ts';

export interface FolderRule {
  /** The length of the record key of the listed prefix. A key group that isn't part of that prefix is a folder. */
  readonly offset: number;
  /** If this is empty, only key groups are folders. */
  readonly delimiter: Uint8Array;
}

export const delimiterBytesMax = 16;

/** Returns the folder that holds a key, or `undefined` if the key has its own row. */
export function folderOf(rule: FolderRule | undefined, recordKey: Uint8Array): Uint8Array | undefined {
  if (rule === undefined) return undefined;
  const { offset, delimiter } = rule;
  const group = placingPart(recordKey);
  if (group !== recordKey && group.length > offset) return group;
  const [first] = delimiter;
  if (first === undefined) return undefined;
  for (let at = recordKey.indexOf(first, offset); at >= 0; at = recordKey.indexOf(first, at + 1))
    if (hasAt(recordKey, at, delimiter)) return recordKey.subarray(0, at + delimiter.length);
  return undefined;
}

export function isInFolder(folder: Uint8Array, recordKey: Uint8Array): boolean {
  return hasAt(recordKey, 0, folder);
}

function hasAt(bytes: Uint8Array, start: number, part: Uint8Array): boolean {
  for (let at = part.length - 1; at >= 0; at--) if (bytes[start + at] !== part[at]) return false;
  return true;
}

/** Returns true if the record key is the name of its own folder. As a scan's position, such a key stands for the whole folder. */
export function isFolder(rule: FolderRule | undefined, recordKey: Uint8Array): boolean {
  return folderOf(rule, recordKey)?.length === recordKey.length;
}

/** Returns the rest of a range after a folder, in scan order. */
export function rangeAfterFolder(range: RecordRange, folder: Uint8Array): RecordRange {
  if (range.reverse === true) return rangeAfter(range, folder);
  return overlapOf(range, { from: prefixEnd(folder), to: range.to });
}

/** Returns the rest of a range after a row, which is a key or a folder. */
export function rangeAfterRow(
  rule: FolderRule | undefined,
  range: RecordRange,
  row: Uint8Array | undefined,
): RecordRange {
  if (row === undefined) return range;
  return isFolder(rule, row) ? rangeAfterFolder(range, row) : rangeAfter(range, row);
}

/** Returns the keys of `range` that are also in `other`, in the order of `range`. */
export function overlapOf(range: RecordRange, other: RecordRange): RecordRange {
  return {
    ...range,
    from: compareBytes(range.from, other.from) < 0 ? other.from : range.from,
    to: compareBytes(other.to, range.to) < 0 ? other.to : range.to,
  };
}

export function isEmptyRange({ from, to }: RecordRange): boolean {
  return compareBytes(from, to) >= 0;
}
