import type { ClusterMap } from '../cluster-map/cluster-map.ts';
import type { LayoutMember } from './layout.ts';
import { replicationText } from './regions.ts';

/**
 * Returns true if two cluster maps give every key the same replicas. A replica's knowledge of its peers then stays valid under the
 * new map. The check is conservative and doesn't compare individual partitions. Buckets that exist in only one map are ignored.
 */
export function hasSameOwners(
  one: Pick<ClusterMap, 'present' | 'change'>,
  other: Pick<ClusterMap, 'present' | 'change'>,
): boolean {
  if (one.change !== undefined || other.change !== undefined) return false;
  const replicationOf = new Map(
    other.present.buckets.map((bucket) => [bucket.name, replicationText(bucket)]),
  );
  return (
    placesOf(one.present.members) === placesOf(other.present.members) &&
    one.present.buckets.every(
      (bucket) => (replicationOf.get(bucket.name) ?? replicationText(bucket)) === replicationText(bucket),
    )
  );
}

/** Serializes the member fields that affect placement. */
function placesOf(members: readonly LayoutMember[]): string {
  return members
    .map(({ id, machine, ringName, region, zone, weight }) =>
      JSON.stringify([id, machine, ringName, region, zone, weight]),
    )
    .sort()
    .join();
}
