/** Quorum reads with blocking read repair, and the reads that restore a corrupt record. */

import { lackingGroup, nodesWithin, restoreGroupsOf } from '../../../src/core/consistency-level.ts';
import type { NodeId } from '../../../src/core/identity.ts';
import { type HeldRecord, isSameHeld, mergeHeld, nothingHeld } from '../growing/held-record.ts';
import type { Level } from './check.ts';
import { mergeRepair } from './hints.ts';
import { groupsOf, isMet } from './levels.ts';
import type { Node } from './state.ts';
import type { World } from './world.ts';

export function read(world: World, entry: Node, level: Level): void {
  const { bug, check } = world;
  const { map } = entry;
  const request = check.start(level, entry, 'quorum');
  const groups = groupsOf(world, map, level, entry.region);
  const isAlone = groups.every(({ nodes }) => nodes.length === 1) && map.present.includes(entry);
  if (bug === 'each-quorum-reads-here' && isAlone) {
    check.end(request, 'read', entry.store.record.seen);
    return;
  }
  const responses = new Map<NodeId, HeldRecord>();
  const repairs = new Map<NodeId, HeldRecord>();
  const respond = (node: Node, record: HeldRecord): void =>
    world.send(node, entry, () => {
      responses.set(node.id, mergeHeld(responses.get(node.id) ?? nothingHeld, record));
      advance();
    });
  const advance = (): void => {
    if (request.endedAt !== undefined || !isMet(world, map, groups, (id) => responses.has(id))) return;
    const merged = [...responses.values()].reduce(mergeHeld);
    const isCurrent = (record: HeldRecord | undefined): boolean =>
      record !== undefined && isSameHeld(record, merged);
    const skipsRepair = bug === 'local-read-skips-repair' && level === 'local-quorum';
    if (skipsRepair || isMet(world, map, groups, (id) => isCurrent(responses.get(id)))) {
      check.end(request, 'read', merged.seen);
      return;
    }
    for (const [id, record] of [...responses]) {
      if (isCurrent(record) || isCurrent(repairs.get(id))) continue;
      repairs.set(id, merged);
      const node = world.node(id);
      world.send(entry, node, () => {
        if (world.serves(node, map) && mergeRepair(world, entry, node, merged, 'read repair'))
          respond(node, merged);
      });
    }
  };
  const counting = nodesWithin(groups, map.owners.replicas);
  // Replicas outside the groups sometimes respond too, as they do for `min_context`.
  for (const node of map.owners.replicas
    .filter((id) => counting.includes(id) || world.random.percent(30))
    .map(world.node))
    world.send(entry, node, () => {
      if (world.serves(node, map) && isReadable(world, node)) respond(node, node.store.record);
    });
}

export function isReadable({ bug }: World, { store }: Node): boolean {
  return !store.isCorrupt && (!store.isSyncing || bug === 'empty-region-serves');
}

/** Replaces a corrupt record if enough of the other replicas respond. */
export function restore(world: World, node: Node): void {
  const { groups: sets, replicas } = node.map.owners;
  const regionOf = world.bug === 'restore-from-remote-only' ? undefined : world.regionOf;
  const groups = restoreGroupsOf(sets, regionOf).filter(({ nodes }) => nodes.includes(node.id));
  const sources = replicas
    .map(world.node)
    .filter(
      (peer) =>
        world.random.percent(70) &&
        world.reaches(node, peer) &&
        world.serves(peer, node.map) &&
        isReadable(world, peer),
    );
  if (lackingGroup(groups, (id) => sources.includes(world.node(id))) !== undefined) return;
  node.store.isCorrupt = false;
  // The node may have lost a tombstone that the others have collected.
  node.store.collectedMark = Math.max(
    node.store.collectedMark,
    ...sources.map(({ store }) => store.collectedMark),
  );
  for (const { id, store } of sources) world.merge(node, store.record, `restored from ${id}`);
  world.counts.restores++;
}
