/**
 * The keys of a bucket's 65,536 status records (`status-record.ts`). Each has a two-byte group and an empty group key, which no
 * client can name. The keys are stored, so their form must not change.
 */

import { groupsOf, type RecordRange } from '../layout/key-range.ts';
import { groupedRecordKeyOf } from '../layout/record-key.ts';

const noBytes = new Uint8Array(0);

/** Returns the number of the status record that holds a request's outcome. */
export function slotOf(requestIdHash: Uint8Array): number {
  return (requestIdHash[0] as number) * 256 + (requestIdHash[1] as number);
}

export function statusKeyOf(bucket: string, slot: number): Uint8Array {
  return groupedRecordKeyOf(bucket, Uint8Array.of(slot >> 8, slot & 0xff), noBytes);
}

/** Returns a range that includes all of a bucket's status records. It covers the key groups with names of one or two bytes. */
export function statusKeyRange(bucket: string): RecordRange {
  return { from: groupsOf(bucket).from, to: groupedRecordKeyOf(bucket, new Uint8Array(3), noBytes) };
}

/** Returns true for the record key of a status record. Scans, watches and quotas must skip these keys. */
export function isStatusKey(recordKey: Uint8Array): boolean {
  const at = recordKey.length - 4;
  // The first byte below 2 ends the bucket name. It is 1 for a grouped key, and the group's length follows it.
  return recordKey[at] === 1 && recordKey[at + 1] === 2 && recordKey.findIndex((byte) => byte < 2) === at;
}
