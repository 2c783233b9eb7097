import { compareBytes } from '../bytes.ts';
import { recordKeysOf } from './record-key.ts';

/** The half-open range [from, to). */
interface RecordKeyRange {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
}

/**
 * Returns the sorted key ranges of the buckets that satisfy `isWanted`, beginning at `start`. The ranges of adjacent buckets are
 * merged, because each range costs a seek.
 */
export function keyRanges(
  buckets: Iterable<string>,
  isWanted: (bucket: string) => boolean,
  start: Uint8Array,
): readonly RecordKeyRange[] {
  const ranges: RecordKeyRange[] = [];
  let isOpen = false;
  // Names are ASCII, so they sort like their record keys.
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
