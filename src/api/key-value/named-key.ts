/** The bucket and the key that a request names, with their limits. Functions throw OperationError, which names the field. */

import type { LimitConfig } from '../../config/config.ts';
import { invalid, OperationError, tooLarge } from '../../core/coordinator/failure.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import {
  bucketNameLengthMax,
  groupedRecordKeyOf,
  groupLengthMax,
  isBucketName,
  recordKeyOf,
} from '../../core/layout/record-key.ts';
import type { Key } from '../../gen/kindred/v1/types.ts';

const noBytes = new Uint8Array(0);

/** Of all limits, the one for keys. */
export type KeyLimits = Pick<LimitConfig, 'keyBytesMax'>;

/** A key that a request names, and where the store keeps it. */
export interface NamedKey {
  readonly bucket: Bucket;
  readonly recordKey: Uint8Array;
}

/** `buckets`: all of the configuration, by name. */
export function namedKey(
  key: Key | undefined,
  buckets: ReadonlyMap<string, Bucket>,
  { keyBytesMax }: KeyLimits,
): NamedKey {
  if (key === undefined) throw invalid('key', 'is required');
  const { group = noBytes, groupKey = noBytes } = key;
  if (group.length + groupKey.length > 0)
    return groupedKey(key, { group, groupKey }, buckets, { keyBytesMax });
  const { length } = key.key;
  if (length === 0) throw invalid('key.key', 'is empty; a key has 1 to 1,024 bytes');
  if (length > keyBytesMax) throw tooLarge('key.key', length, keyBytesMax);
  const bucket = namedBucket(key.bucket, buckets, 'key.bucket');
  return { bucket, recordKey: recordKeyOf(bucket.name, key.key) };
}

/** The record key of a key with a group has the same maximum size as one without. */
function groupedKey(
  { bucket: name, key }: Key,
  { group, groupKey }: { readonly group: Uint8Array; readonly groupKey: Uint8Array },
  buckets: ReadonlyMap<string, Bucket>,
  { keyBytesMax }: KeyLimits,
): NamedKey {
  if (key.length > 0) throw invalid('key.key', 'must be empty for a key with a group: that is group_key');
  if (group.length === 0) throw invalid('key.group', 'is required for a group_key');
  if (groupKey.length === 0) throw invalid('key.group_key', 'is required for a key with a group');
  if (group.length > groupLengthMax) throw tooLarge('key.group', group.length, groupLengthMax);
  const rest = keyBytesMax - 1 - group.length;
  if (groupKey.length > rest) throw tooLarge('key.group_key', groupKey.length, Math.max(0, rest));
  const bucket = namedBucket(name, buckets, 'key.bucket');
  return { bucket, recordKey: groupedRecordKeyOf(bucket.name, group, groupKey) };
}

/** The bucket that a request names in `field`: "default" when the name is empty. */
export function namedBucket(wanted: string, buckets: ReadonlyMap<string, Bucket>, field: string): Bucket {
  const name = wanted === '' ? 'default' : wanted;
  const bucket = buckets.get(name);
  if (bucket !== undefined) return bucket;
  checkBucketName(name, field);
  throw new OperationError({ kind: 'bucket-unknown', bucket: name });
}

export function checkBucketName(name: string, field: string): void {
  if (isBucketName(name)) return;
  const problem = `is no bucket name: 1 to ${bucketNameLengthMax} of a-z, 0-9, underscore, dot and hyphen`;
  throw invalid(field, problem);
}
