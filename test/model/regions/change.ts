/** Moves the key to new replicas, in any regions, through the copy, joint and cleanup phases. */

import { exchange } from './exchanges.ts';
import { mayKeepHints, replay } from './hints.ts';
import type { ClusterMap, Node } from './state.ts';
import type { World } from './world.ts';

export function startChange(world: World): void {
  const { newestMap, random, nodes } = world;
  const { phase, present } = newestMap;
  // Changes during a sync would need the rules for buckets that gain or lose their second region.
  if (phase !== 'stable' || nodes.some(({ store }) => store.isSyncing)) return;
  if (world.bug === 'members-swap-regions' && random.percent(30)) {
    const [one, other] = [random.pick(present), random.pick(present)];
    [one.region, other.region] = [other.region, one.region];
    world.trace?.(`${one.id} and ${other.id} swap regions`);
    return;
  }
  world.publish('copy', present, world.randomReplicas());
}

export function advanceChange(world: World): void {
  const { newestMap: map, random } = world;
  const { phase, present, other } = map;
  if (phase === 'stable') return;
  const live = world.nodes.filter(({ isLost }) => !isLost);
  if (phase !== 'cleanup' && live.length === world.nodes.length && random.percent(1)) {
    // Fall back to the copy phase, or abort the change.
    world.publish(phase === 'joint' && random.percent(50) ? 'copy' : 'cleanup', present, other);
    return;
  }
  const due = dueExchanges(world, map);
  for (let left = Math.min(4, due.length); left > 0; left--) {
    const [node, peer] = random.pick(due);
    if (node.map === map) exchange(world, node, peer);
  }
  if (due.length > 0 || live.some((node) => node.map !== map)) return;
  if (phase === 'copy') world.publish('joint', present, other);
  else if (phase === 'joint') world.publish('cleanup', other, present);
  else if (live.every((node) => expelHints(world, node))) finish(world, map);
}

function dueExchanges({ bug }: World, { phase, present, other }: ClusterMap): (readonly [Node, Node])[] {
  const sources = present.filter(({ isLost }) => !isLost);
  return other.flatMap((node) => {
    if (node.isLost || (phase !== 'joint' && present.includes(node))) return [];
    if (phase === 'cleanup' && node.store.record.seen === 0 && !node.store.isCorrupt) return [];
    if (phase === 'copy' && node.store.synced.size > 0) return [];
    const near = sources.filter(({ region }) => region === node.region);
    const isNearOnly =
      bug === 'both-compares-own-region' && (phase === 'cleanup' || (phase === 'joint' && near.length > 0));
    return (isNearOnly ? near : sources)
      .filter((peer) => peer !== node && !hasSynced(node, peer, phase))
      .map((peer) => [node, peer] as const);
  });
}

function hasSynced({ store }: Node, peer: Node, phase: ClusterMap['phase']): boolean {
  return (store.synced.get(peer) ?? 0) > (phase === 'cleanup' ? store.arrivedAt : 0);
}

/** Returns true once a node whose region has lost its copies has no hints left. */
function expelHints(world: World, node: Node): boolean {
  if (mayKeepHints(world, node) || world.bug === 'cleanup-keeps-hints') return true;
  const dropsAll = world.bug === 'cleanup-drops-counted-hints';
  node.store.hints = node.store.hints.filter(({ kind }) => kind !== 'uncounted' && !dropsAll);
  const [hint] = node.store.hints;
  if (hint !== undefined) replay(world, node, hint);
  return hint === undefined;
}

function finish(world: World, { present, other }: ClusterMap): void {
  for (const node of other) if (!present.includes(node)) world.erase(node);
  world.publish('stable', present);
  for (const node of world.nodes) {
    // New, empty members take the place of a lost region.
    if (node.isLost) world.serves(node, world.newestMap);
    node.isLost = false;
    world.check.residency(node);
  }
  world.check.durability();
  world.counts.changes++;
}
