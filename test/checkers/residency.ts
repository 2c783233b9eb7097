/** Guarantee 7 (docs/concepts/regions.md): a region without copies of a bucket stores none of its records or hints. */

import type { Violation } from './history.ts';

/** A record or a hint on a node's disk. */
export interface StoredEntry {
  readonly kind: 'record' | 'hint';
  readonly node: string;
  readonly region: string;
  readonly bucket: string;
  readonly key: string;
  readonly atMs: number;
}

/** `regions` have copies of the bucket. During a change, they include those that gain or lose their copies. */
export function residency(entry: StoredEntry, regions: readonly string[]): readonly Violation[] {
  const { kind, node, region, bucket, key, atMs } = entry;
  if (regions.includes(region)) return [];
  const message = `${node} in ${region} stores a ${kind} of ${bucket}/${key}, but the bucket has copies only in ${regions.join(', ')}`;
  return [{ checker: 'residency', message, bucket, key, attempts: [], atMs }];
}
