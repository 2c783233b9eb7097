/** Finds the buckets whose records a store must drop. `reconfiguration/core/deleted-buckets.ts` decides when names are released. */

import type { ClusterMap, DeletedBucket } from './cluster-map.ts';

export type Deletions = Pick<ClusterMap, 'deleted' | 'forgottenUpTo'>;

/**
 * Returns the names of deleted buckets that have been released for reuse since `before`, the store's previous
 * map. The store may still hold keys from those buckets.
 */
export function bucketsToForget(
  map: Deletions & Pick<ClusterMap, 'present'>,
  before: (Deletions & Pick<ClusterMap, 'present'>) | undefined,
): readonly string[] {
  const { deleted = [], forgottenUpTo = 0 } = map;
  const known = new Map(before?.deleted?.map((bucket) => [bucket.name, bucket]));
  const forgottenBefore = before?.forgottenUpTo ?? 0;
  const isDropped = ({ name, by }: DeletedBucket): boolean => {
    const earlier = known.get(name);
    return earlier === undefined ? by <= forgottenBefore : earlier.by === by && earlier.isGone;
  };
  const released = deleted.filter((bucket) => bucket.isGone && !isDropped(bucket)).map(({ name }) => name);
  if (before === undefined || forgottenUpTo <= forgottenBefore) return released;
  const listed = new Set([...map.present.buckets, ...deleted].map(({ name }) => name));
  const held = [...before.present.buckets, ...[...known.values()].filter(({ isGone }) => !isGone)];
  return [...released, ...held.map(({ name }) => name).filter((name) => !listed.has(name))];
}
