/** Applies the real consistency levels, except where a planted bug replaces a rule. */

import {
  allBits,
  bitsOfGroups,
  countBits,
  localSetOf,
  type ResponseGroup,
  requirementOf,
} from '../../../src/core/consistency-level.ts';
import type { NodeId } from '../../../src/core/identity.ts';
import type { Level } from './check.ts';
import type { ClusterMap } from './state.ts';
import type { World } from './world.ts';

export function groupsOf(
  world: World,
  { owners }: ClusterMap,
  level: Level,
  region: string,
): readonly ResponseGroup[] {
  const { bug, regionOf, random } = world;
  const isLocal = level === 'local-quorum';
  const sets = isLocal && bug === 'both-ignores-next-local-set' ? owners.groups.slice(0, 1) : owners.groups;
  return sets.flatMap((replicas) => {
    const isMisled =
      bug === 'no-copies-uses-any-region' && localSetOf(replicas, region, regionOf) === replicas;
    const strength = {
      kind: 'level',
      level,
      region: isMisled ? regionOf(random.pick(replicas)) : region,
    } as const;
    const requirement = requirementOf(strength, [replicas], 'write', regionOf);
    if (requirement.kind === 'invalid') throw new Error(requirement.problem);
    return requirement.groups;
  });
}

/** Counts the responses with bitmasks, as the real coordinators do. */
export function isMet(
  { bug }: World,
  { owners: { replicas } }: ClusterMap,
  groups: readonly ResponseGroup[],
  has: (node: NodeId) => boolean,
): boolean {
  const masks =
    bug === 'one-group-counts-all' && groups.length === 1 ? undefined : bitsOfGroups(groups, replicas);
  const bits = replicas.reduce((sum, node, at) => (has(node) ? sum | (1 << at) : sum), 0);
  return groups.every(({ responses }, at) => countBits(bits & (masks?.[at] ?? allBits)) >= responses);
}
