/**
 * Whether two maps give every key the same owners. Then what replicas know of each other under one map is also true under the
 * other.
 */

import type { ClusterMap } from '../cluster-map/cluster-map.ts';
import type { LayoutMember } from './layout.ts';

/** Also false where only a look at all partitions could tell. A bucket that only one of the maps has does not matter. */
export function hasSameOwners(
  one: Pick<ClusterMap, 'present' | 'change'>,
  other: Pick<ClusterMap, 'present' | 'change'>,
): boolean {
  if (one.change !== undefined || other.change !== undefined) return false;
  const replicationOf = new Map(other.present.buckets.map(({ name, replication }) => [name, replication]));
  return (
    placesOf(one.present.members) === placesOf(other.present.members) &&
    one.present.buckets.every(
      ({ name, replication }) => (replicationOf.get(name) ?? replication) === replication,
    )
  );
}

/** All of members that placement depends on. */
function placesOf(members: readonly LayoutMember[]): string {
  return members
    .map(({ id, ringName, zone, weight }) => JSON.stringify([id, ringName, zone, weight]))
    .sort()
    .join();
}
