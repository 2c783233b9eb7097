/** Where the records of some buckets lie, so that a walk does not have to read those of the others. */

import { compareBytes } from '../bytes.ts';
import { recordKeysOf } from './record-key.ts';

/** Record keys from `from` up to, but not including, `to`. */
interface RecordKeyRange {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
}

/**
 * The ranges of the wanted buckets from the record key `start` on, ascending. Wanted buckets with no other one between them share a
 * range, because each range costs a search.
 */
export function keyRanges(
  buckets: Iterable<string>,
  isWanted: (bucket: string) => boolean,
  start: Uint8Array,
): readonly RecordKeyRange[] {
  const ranges: RecordKeyRange[] = [];
  let isOpen = false;
  // Names are ASCII, so they have the order of their record keys.
  for (const bucket of [...buckets].sort()) {
    const { from, to } = recordKeysOf(bucket);
    const wasOpen = isOpen;
    isOpen = isWanted(bucket) && compareBytes(start, to) < 0;
    if (!isOpen) continue;
    const earlier = wasOpen ? ranges.pop() : undefined;
    ranges.push({ from: earlier?.from ?? (compareBytes(from, start) < 0 ? start : from), to });
  }
  return ranges;
}
