/** Decides which members a failover barrier may skip. */

import { quorumOf } from '../coordinator/consistency-level.ts';
import type { NodeId } from '../identity.ts';

/**
 * Returns skipped members that form a majority of one region's `replicas`, if there are any. They may hold the only copies of a write
 * at a quorum level, so a barrier that skips them would promise nothing.
 */
export function skippedMajority(
  replicas: readonly NodeId[],
  without: readonly string[],
  regionOf: (node: NodeId) => string | undefined,
): readonly NodeId[] | undefined {
  for (const nodes of Map.groupBy(replicas, regionOf).values()) {
    const skipped = nodes.filter((node) => without.includes(node));
    if (skipped.length >= quorumOf(nodes.length)) return skipped.sort();
  }
  return undefined;
}
