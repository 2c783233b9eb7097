/** Collection of deletions, as far as a change of owners concerns it: when it is allowed. `collection-model.ts` checks the rest. */

import type { Owners } from './cluster-map.ts';
import { mergeHeld, nothingHeld } from './held-record.ts';
import { isUsable, keyCount, type World } from './world.ts';

/**
 * Forgets a key of which the owners hold only deletions. These are older than every message, request and hint that could bring a value
 * back, so the model drops all of them.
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
  // Taken for granted: owners refuse hints that are older than what they have collected, unless only the sender knows of them.
  if (owners.some(({ hints }) => hints.some((hint) => hint.key === key))) return;
  const record = owners.map(({ records }) => records[key] ?? nothingHeld).reduce(mergeHeld, nothingHeld);
  if (record.seen === 0 || record.live !== 0) return;
  if (mayBeHinted(world, key, record.seen)) return;
  world.messages = world.messages.filter((message) => message.key !== key);
  for (const request of world.requests) if (request.key === key) world.endRequest(request);
  for (const owner of owners) owner.records[key] = nothingHeld;
  world.check.collected(key, record);
  world.collections++;
  world.trace?.(`the deletions of key ${key} are collected`);
}

/** Whether some of these writes may still be in a hint of a node that does not own the key. Only the map says so, and not the nodes. */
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
