/** What a watch is about: a key, or the keys of a range. Functions throw OperationError, which names the field. */

import { compareBytes } from '../../core/bytes.ts';
import { invalid } from '../../core/coordinator/failure.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import type { WatchedKeys } from '../../core/watch/watched-keys.ts';
import type { WatchRequest } from '../../gen/kindred/v1/watch.ts';
import { type KeyLimits, namedKey } from '../key-value/named-key.ts';
import { namedRange } from '../scan/named-range.ts';

export interface WatchTarget {
  readonly bucket: Bucket;
  readonly keys: WatchedKeys;
  /** Identifies the target: the same bytes for every request with this target, and for no other. */
  readonly scope: Uint8Array;
}

/** `buckets`: all of the configuration, by name. */
export function watchTarget(
  target: WatchRequest['target'],
  buckets: ReadonlyMap<string, Bucket>,
  limits: KeyLimits,
): WatchTarget {
  if (target === undefined) throw invalid('target', 'is required: a key or a range');
  if (target.$case === 'key') {
    const { bucket, recordKey } = namedKey(target.value, buckets, limits);
    return { bucket, keys: { kind: 'key', recordKey }, scope: scopeOf(recordKey, nothing) };
  }
  const { bucket, range } = namedRange(target.value, buckets, limits);
  if (compareBytes(range.from, range.to) >= 0)
    throw invalid('range', 'has no keys: end must be greater than start, and both must fit the prefix');
  return { bucket, keys: { kind: 'range', range }, scope: scopeOf(range.from, range.to) };
}

const nothing = new Uint8Array(0);

function scopeOf(from: Uint8Array, to: Uint8Array): Uint8Array {
  const scope = new Uint8Array(2 + from.length + to.length);
  scope[0] = from.length;
  scope[1] = from.length >> 8;
  scope.set(from, 2);
  scope.set(to, 2 + from.length);
  return scope;
}
