/** Which homes of a partition a scan asks: as few as its level needs, the nearest ones. */

import { countIn, lackingGroup, type ResponseGroup } from '../coordinator/consistency-level.ts';
import type { NodeId } from '../identity.ts';

/** `nearest`: the homes that can be asked, the nearest first. `undefined`: they are too few. */
export function nearestReplicas(
  groups: readonly ResponseGroup[],
  nearest: readonly NodeId[],
): readonly NodeId[] | undefined {
  const chosen: NodeId[] = [];
  const isChosen = (node: NodeId): boolean => chosen.includes(node);
  for (const node of nearest) {
    if (lackingGroup(groups, isChosen) === undefined) return chosen;
    const isNeeded = groups.some(
      (group) => group.nodes.includes(node) && countIn(group, isChosen) < group.responses,
    );
    if (isNeeded) chosen.push(node);
  }
  return lackingGroup(groups, isChosen) === undefined ? chosen : undefined;
}
