import { roundOf } from '../../../src/core/cluster-map/stamp.ts';
import { Leadership } from '../../../src/linearizable/core/leadership.ts';
import { type Node, newAcceptor, recordText, type World } from './world.ts';

/** Returns true if every earlier loss has been repaired. The model assumes one loss at a time. */
function isWhole({ newestLayout: { step, groups }, nodes }: World): boolean {
  const owners = groups[0] as readonly number[];
  return (
    step === 'settled' &&
    owners.every((store) => nodes.some(({ held }) => held.store === store)) &&
    nodes.every(({ held }) => held.corruptionId === 0)
  );
}

export function crash(world: World, node: Node): void {
  const { bug, weather } = world;
  const { lead, disk } = node;
  world.trace?.(`node ${node.index} crashes`);
  // Queued disk writes are lost, along with the responses that were waiting for them.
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
  node.disk = newAcceptor(store);
  node.held = newAcceptor(store);
  world.trace?.(`the node also loses its disk and gets the new store ${store}`);
}

/** Corrupts the node's record. Returns false if the node has no record or an earlier loss is still unrepaired. */
export function corruptRecord(world: World, node: Node): boolean {
  const { record } = node.held;
  if (record === undefined || node.queue.length > 0 || !isWhole(world)) return false;
  world.trace?.(`${recordText(record)} is corrupted on node ${node.index}`);
  const corruptionId = world.bug === 'damage-taken-for-absence' ? 0 : world.newCorruption();
  for (const state of [node.held, node.disk]) Object.assign(state, { record: undefined, corruptionId });
  return true;
}
