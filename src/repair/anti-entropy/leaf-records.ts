/**
 * Reads the records under some of a partition's leaves. Records are stored in key order, but a hash assigns them to leaves, so even
 * one leaf needs a pass over the partition's keys. It doesn't need the other leaves' values, which may be much larger.
 */

import { successorOf } from '../../core/bytes.ts';
import type { PartitionId } from '../../core/identity.ts';
import type { RecordStore, StoredEntry } from '../../storage/stores/record-store.ts';

export type LeafSource = Pick<RecordStore, 'entries' | 'keysIn' | 'read'>;

export interface WantedLeaves {
  readonly partition: PartitionId;
  readonly count: number;
  readonly includes: (recordKey: Uint8Array) => boolean;
  /** The record key to start after, or empty to start at the beginning. */
  readonly after: Uint8Array;
}

/** With more leaves than this, one sequential read costs less than a lookup for each key. */
const lookedUpLeavesMax = 8;
/** Record keys start with an ASCII bucket name. */
const afterAllKeys = Uint8Array.of(0xff);

/** Yields the records in key order. Throws EngineError. */
export async function* leafRecords(
  records: LeafSource,
  { partition, count, includes, after }: WantedLeaves,
): AsyncIterable<StoredEntry> {
  if (count > lookedUpLeavesMax) {
    for await (const entry of records.entries(partition, after)) if (includes(entry[0])) yield entry;
    return;
  }
  for await (const key of records.keysIn(partition, { from: successorOf(after), to: afterAllKeys }))
    if (includes(key)) yield [key, records.read(partition, key)];
}
