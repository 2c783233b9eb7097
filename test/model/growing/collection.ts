/** Decides when membership changes allow tombstone collection. `collection-model.ts` covers the other aspects of collection. */

import type { Owners } from './cluster-map.ts';
import { mergeHeld, nothingHeld } from './held-record.ts';
import { isUsable, keyCount, type World } from './world.ts';

/**
 * Collects a key whose replicas hold only tombstones. The tombstones are older than every message, request and hint that could
 * resurrect a value, so the model drops all of those.
 */
export function collectDeletions(world: World): void {
  const { newestMap: map, nodes } = world;
  const isChecked = world.bug !== 'collection-goes-on';
  const key = world.random.below(keyCount);
  if (map.step !== 'settled' && isChecked) return;
  const owners = (map.owners[key] as Owners).map((id) => world.node(id));
  if (owners.some((owner) => owner.map !== map || owner.state !== 'up' || !isUsable(owner))) return;
  const isHeldElsewhere = nodes.some((node) => !owners.includes(node) && node.records[key]?.seen !== 0);
  if (isHeldElsewhere && isChecked) return;
  // The model assumes that replicas reject hints older than the tombstones they collected, unless only the sender knows of the
  // writes.
  if (owners.some(({ hints }) => hints.some((hint) => hint.key === key))) return;
  const record = owners.map(({ records }) => records[key] ?? nothingHeld).reduce(mergeHeld, nothingHeld);
  if (record.seen === 0 || record.live !== 0) return;
  if (mayBeHinted(world, key, record.seen)) return;
  world.messages = world.messages.filter((message) => message.key !== key);
  for (const request of world.requests) if (request.key === key) world.endRequest(request);
  for (const owner of owners) owner.records[key] = nothingHeld;
  world.check.collected(key, record);
  world.collections++;
  world.trace?.(`the tombstones of key ${key} are collected`);
}

/** Returns true if a non-replica may still have a hint with one of these writes. Uses the map, not the nodes' actual hints. */
function mayBeHinted({ newestMap: { owners, settled }, hinted }: World, key: number, bits: number): boolean {
  return (hinted[key] ?? []).some(
    ({ node, bit, epoch }) =>
      (bits & bit) !== 0 &&
      node.state !== 'left' &&
      !node.hasLostDisk &&
      !owners[key]?.includes(node.id) &&
      epoch > (settled.get(node.id) ?? 0),
  );
}
