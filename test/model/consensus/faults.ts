/** Processes that end, disks that are lost, and records that rot. */

import { Leadership } from '../../../src/core/linearizable/leadership.ts';
import { roundOf } from '../../../src/core/linearizable/stamp.ts';
import { type Node, newOwner, recordText, type World } from './world.ts';

/** Everything that was lost before has been made good: one loss at a time is taken for granted. */
function isWhole({ newestLayout: { step, groups }, nodes }: World): boolean {
  const owners = groups[0] as readonly number[];
  return (
    step === 'settled' &&
    owners.every((store) => nodes.some(({ held }) => held.store === store)) &&
    nodes.every(({ held }) => held.damage === 0)
  );
}

export function crash(world: World, node: Node): void {
  const { bug, weather } = world;
  const { lead, disk } = node;
  world.trace?.(`node ${node.index} ends`);
  // What was queued for the disk is lost, and so are the answers that waited for it.
  node.queue = [];
  if (bug === 'promise-not-stored') {
    disk.promise = { ...disk.promise, round: roundOf(disk.record?.stamp ?? 0), leader: undefined };
  }
  node.held = { ...disk };
  node.isUp = false;
  node.process++;
  node.lead = undefined;
  node.isTakingRound = false;
  node.greatestRound = 0;
  node.waits = new Set();
  node.remembered = new Set();
  if (bug === 'round-outlives-its-process' && lead !== undefined)
    node.lead = new Leadership(lead.round, lead.groups, lead.options);
  if (!isWhole(world) || !world.chance(weather.disksLost)) return;
  const store = bug === 'lost-disk-votes' ? disk.store : world.newStore();
  node.disk = newOwner(store);
  node.held = newOwner(store);
  world.trace?.(`and its disk is lost: it has store ${store} now`);
}

/** The node's record fails its checksum from now on. False: it has none, or something else is lost already. */
export function corruptRecord(world: World, node: Node): boolean {
  const { record } = node.held;
  if (record === undefined || node.queue.length > 0 || !isWhole(world)) return false;
  world.trace?.(`${recordText(record)} is damaged on node ${node.index}`);
  const corruption = world.bug === 'damage-taken-for-absence' ? 0 : world.newCorruption();
  for (const state of [node.held, node.disk]) Object.assign(state, { record: undefined, damage: corruption });
  return true;
}
