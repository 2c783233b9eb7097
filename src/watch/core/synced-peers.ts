/** Decides which peers a replica must sync with before a watch can report `synced`. */

import { countIn, type ResponseGroup } from '../../core/consistency-level.ts';
import type { NodeId } from '../../core/identity.ts';
import { coversQuorumWrites } from '../../core/partition-state.ts';

/**
 * The replicas that hold this replica's data, and whose data it holds, including the replica itself. Each maps to whether reads could
 * rely on its partitions (core/partition-state.ts).
 */
export type Holders = ReadonlyMap<NodeId, boolean>;

/**
 * Returns the groups in which a read could miss all holders, or in which the holders may still lack an acknowledged write. See
 * `holdersNeeded`.
 */
export function unsettledGroups(groups: readonly ResponseGroup[], synced: Holders): readonly ResponseGroup[] {
  return groups.filter((group) => {
    const holders = countIn(group, (node) => synced.has(node));
    const reliable = countIn(group, (node) => synced.get(node) === true);
    return holders < group.responses || !coversQuorumWrites(group.nodes.length, holders, reliable);
  });
}

/** Returns the first candidates that would settle the groups if they all synced and were reliable. */
export function peersToSync(
  groups: readonly ResponseGroup[],
  synced: Holders,
  candidates: readonly NodeId[],
): readonly NodeId[] {
  const hoped = new Map(synced);
  let unsettled = unsettledGroups(groups, hoped);
  return candidates.filter((node) => {
    if (!unsettled.some(({ nodes }) => nodes.includes(node))) return false;
    unsettled = unsettledGroups(unsettled, hoped.set(node, true));
    return true;
  });
}
