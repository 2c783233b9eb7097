/**
 * Sloppy handoff in a cluster with regions. A hint counts toward a consistency level only if it is stored in its target's region.
 * Otherwise the loss of one region could lose an EACH_QUORUM write, and a region without copies would store the bucket's data.
 */

import { countIn, type RegionOf, type ResponseGroup } from '../../core/consistency-level.ts';
import type { NodeId } from '../../core/identity.ts';

/**
 * Returns how many of the replicas can be assigned a fallback node in their own region. Each fallback node
 * covers at most one replica.
 */
export function replaceable(
  replicas: readonly NodeId[],
  fallbacks: readonly NodeId[],
  regionOf: RegionOf,
): number {
  const spare = fallbacks.map((node) => regionOf(node));
  return replicas.filter((replica) => {
    const at = spare.indexOf(regionOf(replica));
    if (at >= 0) spare.splice(at, 1);
    return at >= 0;
  }).length;
}

/**
 * Returns the first group that needs a replica outside the region. Hints that are stored in the region can't
 * satisfy such a group.
 */
export function groupBeyond(
  groups: readonly ResponseGroup[],
  region: string | undefined,
  regionOf: RegionOf,
): ResponseGroup | undefined {
  return groups.find((group) => countIn(group, (node) => regionOf(node) === region) < group.responses);
}
