/** Decides which members a failover barrier may skip. */

import { quorumOf } from '../../core/consistency-level.ts';
import type { NodeId } from '../../core/identity.ts';

/**
 * Checks whether the members in `without` include a majority of the `replicas` in any one region, and returns
 * that majority. Those members may hold the only copies of a quorum write, so a barrier that skipped them
 * would guarantee nothing.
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
