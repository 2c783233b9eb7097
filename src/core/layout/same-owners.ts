import type { ClusterMap } from '../cluster-map/cluster-map.ts';
import type { LayoutMember } from './layout.ts';
import { replicationText } from './regions.ts';

/** The parts of a cluster map that determine the replicas of a key. Stores keep them as JSON, so the names must not change. */
export interface Owners {
  readonly isChanging: boolean;
  readonly members: string;
  readonly buckets: readonly (readonly [name: string, replication: string])[];
}

export function ownersOf({ present, change }: Pick<ClusterMap, 'present' | 'change'>): Owners {
  return {
    isChanging: change !== undefined,
    members: placesOf(present.members),
    buckets: present.buckets.map((bucket) => [bucket.name, replicationText(bucket)]),
  };
}

/**
 * Returns true if two cluster maps give every key the same replicas. A replica's knowledge of its peers then stays valid under the
 * new map. The check is conservative and doesn't compare individual partitions. Buckets that exist in only one map are ignored.
 */
export function hasSameOwners(
  one: Pick<ClusterMap, 'present' | 'change'>,
  other: Pick<ClusterMap, 'present' | 'change'>,
): boolean {
  return areSameOwners(ownersOf(one), ownersOf(other));
}

export function areSameOwners(one: Owners, other: Owners): boolean {
  if (one.isChanging || other.isChanging || one.members !== other.members) return false;
  const replicationOf = new Map(other.buckets);
  return one.buckets.every(([name, replication]) => (replicationOf.get(name) ?? replication) === replication);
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
