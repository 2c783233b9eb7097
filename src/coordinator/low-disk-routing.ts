/**
 * Chooses a write's coordinating replica while some disks are low. If the replicas with space can meet the level, one of them
 * coordinates. Otherwise a low replica does. It rejects new data before anything is stored, so the client gets a definite outcome, and
 * it still performs deletes.
 */

import { lackingGroup, type Strength } from '../core/consistency-level.ts';
import type { DiskLevels } from '../core/disk-reserve.ts';
import type { NodeId } from '../core/identity.ts';
import { coordinatorsOf, type PreferenceLists } from './replica-client.ts';
import type { WritePlan } from './write-plan.ts';

/** Returns the suitable replicas in this region, best first, or `undefined` if disk space doesn't affect the choice. */
export function coordinatorsBySpace(
  {
    self,
    disks,
    lists,
  }: { readonly self: NodeId; readonly disks: DiskLevels; readonly lists: PreferenceLists },
  { placed, groups, fallbacks, mayActAsFallback }: WritePlan,
  strength: Strength,
): readonly NodeId[] | undefined {
  if (!disks.isAnyLow) return undefined;
  const hasSpace = (node: NodeId): boolean => disks.of(node) === 'ok';
  const up = lists.up(placed.replicas);
  if (up.every(hasSpace)) return undefined;
  // `fallbacks` omits this node, but the replica that gets the write can use this node as a fallback, unless its machine
  // has a replica.
  const isFallback =
    mayActAsFallback &&
    !placed.replicas.includes(self) &&
    lists.onOtherMachines(placed.replicas).length === placed.replicas.length;
  const fits =
    (isFallback && hasSpace(self)) ||
    fallbacks.some(hasSpace) ||
    lackingGroup(groups, (node) => up.includes(node) && hasSpace(node)) === undefined;
  const suitable = lists
    .up(coordinatorsOf(placed, strength))
    .filter((node) => hasSpace(node) === fits && placed.regionOf?.(node) === placed.region);
  return suitable.length > 0 ? suitable : undefined;
}
