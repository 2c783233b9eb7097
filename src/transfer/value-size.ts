/** Measures exported CRDT values before anything is built from them. */

import { nameBytesMax, pathNamesMax } from '../core/crdt/change-limits.ts';
import type { ExportedRecord } from '../gen/kindred/v1/export.ts';
import type { MergedValue } from '../gen/kindred/v1/types.ts';

export interface ValueSize {
  /** The fields and members, as `data_types.members_max` counts them. An empty map counts as one. */
  members: number;
  /** The length of all paths. A message has each name once, but a record stores the whole path of every field. */
  pathBytes: number;
  /** True if a path has too many names, or a name is too long. The other numbers are then incomplete. */
  hasLongPath: boolean;
}

const sliceBytesMax = 8 * 1024 * 1024;
/** The approximate memory of a field or a member. */
const memberBytes = 400;
/** A decoded state takes about this many times the memory of its encoding. */
const stateGrowth = 8;

export function sizeOfValues({ versions }: ExportedRecord): ValueSize {
  const size = { members: 0, pathBytes: 0, hasLongPath: false };
  // A CRDT anywhere but in the last version is rejected before it is built.
  const body = versions.at(-1)?.version?.body;
  if (body?.$case === 'merged') add(size, body.value, 0, 0);
  return size;
}

/** Splits a message into index ranges whose records can be built at once. A record that exceeds `sliceBytesMax` is alone in its range. */
export function slicesOf(records: readonly ExportedRecord[]): (readonly [from: number, to: number])[] {
  const slices: [number, number][] = [];
  let from = 0;
  let sliceBytes = 0;
  for (const [index, record] of records.entries()) {
    const { members, pathBytes } = sizeOfValues(record);
    const stateBytes = record.versions.at(-1)?.mergeState.length ?? 0;
    const bytes = members * memberBytes + pathBytes + stateBytes * stateGrowth;
    if (index > from && sliceBytes + bytes > sliceBytesMax) {
      slices.push([from, index]);
      from = index;
      sliceBytes = 0;
    }
    sliceBytes += bytes;
  }
  return [...slices, [from, records.length]];
}

function add(size: ValueSize, value: MergedValue, depth: number, pathBytes: number): void {
  const { count, countUp, atLeast, atMost, flag, assign, set, onceSet } = value;
  const names = Object.keys(value.fields);
  const fields = [count, countUp, atLeast, atMost, flag, assign, set, onceSet].filter(
    (one) => one !== undefined,
  ).length;
  size.members +=
    (names.length === 0 ? Math.max(1, fields) : fields) +
    (set?.members.length ?? 0) +
    (onceSet?.members.length ?? 0);
  size.pathBytes += fields * pathBytes;
  for (const name of names) {
    const bytes = Buffer.byteLength(name);
    if (depth === pathNamesMax || bytes > nameBytesMax) size.hasLongPath = true;
    else add(size, value.fields[name] as MergedValue, depth + 1, pathBytes + bytes);
  }
}
