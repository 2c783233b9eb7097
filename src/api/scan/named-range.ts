/** The bucket and the keys that a `KeyRange` names, with their limits. */

import { invalid, tooLarge } from '../../core/coordinator/failure.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { groupLengthMax } from '../../core/layout/record-key.ts';
import { type RecordRange, recordRangeOf } from '../../core/scan/key-range.ts';
import type { KeyRange } from '../../gen/kindred/v1/types.ts';
import { type KeyLimits, namedBucket } from '../key-value/named-key.ts';

/** Keys that a request names, and where the store keeps them. */
export interface NamedRange {
  readonly bucket: Bucket;
  readonly range: RecordRange;
}

/** `buckets`: all of the configuration, by name. Throws OperationError, which names the field. */
export function namedRange(
  range: KeyRange | undefined,
  buckets: ReadonlyMap<string, Bucket>,
  { keyBytesMax }: KeyLimits,
): NamedRange {
  if (range === undefined) throw invalid('range', 'is required; an empty one has all keys of "default"');
  for (const bound of ['prefix', 'start', 'end'] as const) {
    const { length } = range[bound];
    if (length > keyBytesMax) throw tooLarge(`range.${bound}`, length, keyBytesMax);
  }
  const groupLength = range.group?.length ?? 0;
  if (groupLength > groupLengthMax) throw tooLarge('range.group', groupLength, groupLengthMax);
  const bucket = namedBucket(range.bucket, buckets, 'range.bucket');
  return { bucket, range: recordRangeOf(bucket.name, range) };
}
