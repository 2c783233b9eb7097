import { type ClusterMap, hasRegions } from '../../core/cluster-map/cluster-map.ts';
import { hasShards } from '../../core/cluster-map/shards.ts';
import { hasLinearizableBuckets } from '../../core/cluster-map/voting-stores.ts';
import {
  accessFormat,
  changedBucketsFormat,
  clusterMapFormat,
  linearizableFormat,
  regionsFormat,
  shardsFormat,
} from '../../core/format-numbers.ts';
import { copiesMax, ownerClasses } from '../../core/layout/owner-class.ts';

/**
 * Returns the storage format that a map requires. A release that would misinterpret the map can't read this format, so it rejects
 * the data directory, and peers don't connect to it.
 */
export function formatOfMap(
  map: Pick<ClusterMap, 'present' | 'change' | 'deleted' | 'voters' | 'access'>,
): number {
  if (hasShards(map)) return shardsFormat;
  if (hasRegions(map)) return regionsFormat;
  if (map.access !== undefined) return accessFormat;
  // A map has `voters` if it ever had a linearizable bucket. The store may still hold that bucket's promises.
  if (map.voters !== undefined || hasLinearizableBuckets(map)) return linearizableFormat;
  const isCopied = [...ownerClasses(map).values()].some((ownerClass) => ownerClass > copiesMax);
  return isCopied || map.deleted !== undefined ? changedBucketsFormat : clusterMapFormat;
}
