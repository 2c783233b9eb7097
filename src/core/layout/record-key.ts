/**
 * A record key encodes a bucket and a key as one byte string. Engines store it and the ring hashes it, so the format must not
 * change:
 *
 * - without a group: ASCII bucket name, byte 0, key
 * - with a group: ASCII bucket name, byte 1, group length (one byte), group, key
 *
 * Bucket names contain neither byte, so the encoding is unambiguous, and the keys of each bucket and group are contiguous in byte
 * order.
 */

import { assert } from '../assert.ts';
import { allocateBytes } from '../byte-slab.ts';

/** A parsed record key. The byte arrays are views of the record key, so copy them if its buffer is reused. */
export interface RecordName {
  readonly bucket: string;
  /** The key, if it doesn't belong to a group. For a grouped key, this is empty and `groupKey` is set instead. */
  readonly key: Uint8Array;
  readonly group?: Uint8Array;
  /** The key within its group. */
  readonly groupKey?: Uint8Array;
}

export const bucketNameLengthMax = 64;
export const groupLengthMax = 255;

const withoutGroup = 0;
const withGroup = 1;
const noBytes = new Uint8Array(0);

/** Returns true for 1 to 64 characters from a-z, 0-9, underscore, dot and hyphen. */
export function isBucketName(text: string): boolean {
  if (text.length === 0 || text.length > bucketNameLengthMax) return false;
  for (let i = 0; i < text.length; i++) if (!isBucketCharacter(text.charCodeAt(i))) return false;
  return true;
}

/** Returns a newly allocated record key. */
export function recordKeyOf(bucket: string, key: Uint8Array): Uint8Array {
  const recordKey = named(bucket, 1 + key.length);
  recordKey.set(key, bucket.length + 1);
  return recordKey;
}

export function groupedRecordKeyOf(bucket: string, group: Uint8Array, key: Uint8Array): Uint8Array {
  assert(group.length > 0 && group.length <= groupLengthMax, 'a group has 1 to 255 bytes');
  const recordKey = named(bucket, 2 + group.length + key.length);
  recordKey[bucket.length] = withGroup;
  recordKey[bucket.length + 1] = group.length;
  recordKey.set(group, bucket.length + 2);
  recordKey.set(key, bucket.length + 2 + group.length);
  return recordKey;
}

/** Allocates a record key that consists of the bucket name followed by `length` zero bytes. */
function named(bucket: string, length: number): Uint8Array {
  const bucketLength = bucket.length;
  assert(bucketLength > 0 && bucketLength <= bucketNameLengthMax, 'a bucket name has 1 to 64 characters');
  const recordKey = allocateBytes(bucketLength + length);
  for (let i = 0; i < bucketLength; i++) {
    const character = bucket.charCodeAt(i);
    assert(isBucketCharacter(character), 'a bucket name holds only a-z, 0-9, underscore, dot and hyphen');
    recordKey[i] = character;
  }
  return recordKey;
}

/** Returns the half-open range of a bucket's record keys, including grouped keys. */
export function recordKeysOf(bucket: string): { readonly from: Uint8Array; readonly to: Uint8Array } {
  const from = recordKeyOf(bucket, noBytes);
  const to = from.slice();
  to[to.length - 1] = withGroup + 1;
  return { from, to };
}

/** Returns the part of a record key that determines placement: the bucket and group, or the whole key if it has no group. */
export function placingPart(recordKey: Uint8Array): Uint8Array {
  let at = 0;
  // Scan to the separator byte, which is lower than any character in a bucket name.
  while ((recordKey[at] as number) > withGroup) at++;
  return recordKey[at] === withGroup ? recordKey.subarray(0, at + 2 + (recordKey[at + 1] ?? 0)) : recordKey;
}

/** Returns the length of the key without its bucket and group. */
export function keyLengthOf(recordKey: Uint8Array): number {
  let at = 0;
  while ((recordKey[at] as number) > withGroup) at++;
  return recordKey.length - at - (recordKey[at] === withGroup ? 2 + (recordKey[at + 1] ?? 0) : 1);
}

/** Parses a trusted record key. Throws if it is invalid. */
export function splitRecordKey(recordKey: Uint8Array): RecordName {
  const name = readRecordKey(recordKey);
  assert(name !== undefined, 'a record key is a bucket name, a zero byte and a key');
  return name;
}

/** Parses bytes from disk or from a peer. Returns undefined if they aren't a record key. */
export function readRecordKey(bytes: Uint8Array): RecordName | undefined {
  const bucket = bucketNameOf(bytes);
  if (bucket === '') return undefined;
  const at = bucket.length + 1;
  if (bytes[at - 1] === withoutGroup) return { bucket, key: bytes.subarray(at) };
  const end = at + 1 + (bytes[at] as number);
  return { bucket, key: noBytes, group: bytes.subarray(at + 1, end), groupKey: bytes.subarray(end) };
}

/** Returns the bucket name, or an empty string if the bytes aren't a record key. */
export function bucketNameOf(bytes: Uint8Array): string {
  if (beginsWith(bytes, lastBucket)) return lastBucket;
  let bucket = '';
  const end = Math.min(bytes.length, bucketNameLengthMax + 1);
  for (let i = 0; i < end; i++) {
    const character = bytes[i] as number;
    if (character <= withGroup) {
      if (!beginsWith(bytes, bucket)) return '';
      lastBucket = bucket;
      return bucket;
    }
    if (!isBucketCharacter(character)) return '';
    bucket += String.fromCharCode(character);
  }
  return '';
}

/** The last bucket name that was parsed. Most keys share a bucket, and reusing the string saves V8 from hashing it again. */
let lastBucket = '';

/** Returns true if the bytes are a record key in `bucket`. */
function beginsWith(bytes: Uint8Array, bucket: string): boolean {
  const { length } = bucket;
  if (length === 0 || !isNamed(bytes, length)) return false;
  for (let i = 0; i < length; i++) if (bytes[i] !== bucket.charCodeAt(i)) return false;
  return true;
}

/** Returns true if the first `length` bytes (the bucket name) are followed by a valid separator and, if needed, a valid group. */
function isNamed(bytes: Uint8Array, length: number): boolean {
  if (bytes[length] === withoutGroup) return true;
  const groupLength = bytes[length + 1] ?? 0;
  return bytes[length] === withGroup && groupLength > 0 && bytes.length >= length + 2 + groupLength;
}

function isBucketCharacter(code: number): boolean {
  return (
    (code >= 0x61 && code <= 0x7a) ||
    (code >= 0x30 && code <= 0x39) ||
    code === 0x5f ||
    code === 0x2e ||
    code === 0x2d
  );
}

/** Splits `bucket/group` at its first slash, which a bucket's name can't contain. */
export function splitBucketGroup(text: string): {
  readonly bucket: string;
  readonly group: string | undefined;
} {
  const slash = text.indexOf('/');
  if (slash < 0) return { bucket: text, group: undefined };
  return { bucket: text.slice(0, slash), group: text.slice(slash + 1) };
}
