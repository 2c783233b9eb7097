/** Destroys data: one record, some disks of a region, or a whole region. The replicas recover from each loss before the next one. */

import { survivesLoss } from './check.ts';
import { emptyStore, idsOf, type Node } from './state.ts';
import type { World } from './world.ts';

function isHealthy({ isStable, nodes }: World): boolean {
  return isStable && nodes.every(({ store }) => !store.isCorrupt && !store.isSyncing);
}

/** Other nodes disregard their exchanges with a store that has lost data. */
function forgetExchanges(world: World, corrupt: readonly Node[]): void {
  for (const { store } of world.nodes) for (const node of corrupt) store.synced.delete(node);
}

export function corruptRecord(world: World): void {
  const { present } = world.newestMap;
  const node = world.random.pick(present);
  // A region's only replica may hold the only copy of a local write.
  if (!isHealthy(world) || !present.some((peer) => peer !== node && peer.region === node.region)) return;
  world.trace?.(`the record on ${node.id} is corrupted`);
  // The new store object cancels the exchanges in progress.
  node.store = { ...node.store, isCorrupt: true, proofs: new Map(), synced: new Map() };
  world.erase(node);
  forgetExchanges(world, [node]);
  world.check.weaken(({ endedAt }) => endedAt !== undefined);
}

/** Restarts one replica, or all nodes of its region, with empty disks. */
export function wipeDisks(world: World): void {
  const { present } = world.newestMap;
  const one = world.random.pick(present);
  if (!isHealthy(world) || present.every(({ region }) => region === one.region)) return;
  const wiped = world.random.percent(50) ? [one] : world.nodes.filter(({ region }) => region === one.region);
  world.trace?.(`[${idsOf(wiped)}] restart with empty disks`);
  for (const node of wiped) node.store = emptyStore(world.now, present.includes(node));
  forgetExchanges(world, wiped);
  // An empty store may sync with any one region, which is only certain to have the writes at EACH_QUORUM.
  world.check.weaken(({ endedAt, level }) => endedAt !== undefined && level === 'each-quorum');
  world.counts.emptyStores++;
}

/** Destroys a region, and starts the change that removes it. */
export function loseRegion(world: World): void {
  const { present } = world.newestMap;
  const { region } = world.random.pick(present);
  const survivors = present.filter((node) => node.region !== region);
  if (!isHealthy(world) || survivors.length === 0) return;
  world.trace?.(`${region} is lost`);
  for (const node of world.nodes.filter((each) => each.region === region)) {
    node.store = emptyStore(0, false);
    node.isLost = true;
  }
  world.check.weaken((request) => survivesLoss(request, region, present));
  world.publish('copy', present, survivors);
  world.counts.lostRegions++;
}
