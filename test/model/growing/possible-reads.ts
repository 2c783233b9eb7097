/** Checks whether any possible read would violate a guarantee. Actual reads are too rare, and their repairs hide bugs. */

import { lackingGroup } from '../../../src/core/consistency-level.ts';
import type { NodeId } from '../../../src/core/identity.ts';
import type { OwnerLevel } from './check.ts';
import { groupsFor } from './clients.ts';
import { isUsable, keyCount, type World } from './world.ts';

export function checkPossibleReads(world: World): void {
  const levels: readonly OwnerLevel[] = world.mayLoseDisk ? ['quorum'] : ['one', 'quorum', 'all'];
  for (let key = 0; key < keyCount; key++) for (const level of levels) checkRead(world, key, level);
}

function checkRead(world: World, key: number, level: OwnerLevel): void {
  const { check, newestMap } = world;
  const groups = groupsFor(world, 'read', level, newestMap, key);
  const promised = check.mustBeRead(key, level);
  let missed = 0;
  for (const { nodes } of groups) {
    for (const id of nodes) missed |= promised & ~(world.node(id).records[key]?.seen ?? 0);
  }
  while (missed !== 0) {
    const bit = missed & -missed;
    missed &= ~bit;
    const lacksIt = (id: NodeId): boolean => {
      const node = world.node(id);
      return isUsable(node) && ((node.records[key]?.seen ?? 0) & bit) === 0;
    };
    // The replicas that lack the write are enough to satisfy a read.
    if (lackingGroup(groups, lacksIt) === undefined) check.readWouldMiss(key, level, bit);
  }
}
