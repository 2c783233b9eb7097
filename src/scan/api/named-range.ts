import { invalid, tooLarge } from '../../core/failure.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { type RecordRange, recordRangeOf } from '../../core/layout/key-range.ts';
import { groupLengthMax } from '../../core/layout/record-key.ts';
import type { KeyRange } from '../../gen/kindred/v1/types.ts';
import { type KeyLimits, namedBucket } from '../../key-value/named-key.ts';

export interface NamedRange {
  readonly bucket: Bucket;
  readonly range: RecordRange;
}

/** Validates a `KeyRange`. Throws an OperationError that names the invalid field. */
export function namedRange(
  range: KeyRange | undefined,
  buckets: ReadonlyMap<string, Bucket>,
  { keyBytesMax }: KeyLimits,
): NamedRange {
  if (range === undefined)
    throw invalid('range', 'is required; an empty range selects every key in the "default" bucket');
  for (const bound of ['prefix', 'start', 'end'] as const) {
    const { length } = range[bound];
    if (length > keyBytesMax) throw tooLarge(`range.${bound}`, length, keyBytesMax);
  }
  const groupLength = range.group?.length ?? 0;
  if (groupLength > groupLengthMax) throw tooLarge('range.group', groupLength, groupLengthMax);
  const bucket = namedBucket(range.bucket, buckets, 'range.bucket');
  return { bucket, range: recordRangeOf(bucket.name, range) };
}

/** Throws OperationError if a request would change a whole bucket without saying so. */
export function requireBounds(
  { range, wholeBucket }: { readonly range: KeyRange | undefined; readonly wholeBucket: boolean },
  { name }: Bucket,
  verb: 'delete' | 'revert',
): void {
  const { group, prefix, start, end } = range ?? {};
  // An empty group doesn't count as a bound, because the client probably forgot to set it.
  if (wholeBucket || [group, prefix, start, end].some((bound) => bound !== undefined && bound.length > 0))
    return;
  throw invalid(
    'whole_bucket',
    `must be true to ${verb} every key in bucket "${name}"; to ${verb} fewer keys, set a group, prefix, start or end`,
  );
}
