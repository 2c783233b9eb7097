import { mergeHeld, nothingHeld } from './held-record.ts';
import { isUsable, keyCount, type Node, type World } from './world.ts';

/** Clears the node's in-memory state and keeps its disk. */
export function crash(world: World, node: Node): void {
  for (const request of world.requests) if (request.coordinator === node) world.endRequest(request);
  node.comparing = [];
  node.handingOver = [];
  node.proposal = undefined;
  node.state = 'down';
  if (world.bug === 'map-not-stored') node.map = world.firstMap;
  if (world.bug === 'votes-not-stored') node.votes = { number: 0, promised: 0, accepted: undefined };
}

/** Crashes one node, or all nodes in a power failure. */
export function crashSome(world: World, node: Node): void {
  const isPowerFailure = world.random.percent(20);
  world.trace?.(isPowerFailure ? 'the power fails' : `${node.id} crashes`);
  for (const each of isPowerFailure ? world.nodes : [node]) if (each.state !== 'left') crash(world, each);
}

export function loseDisk(world: World): void {
  const node = world.random.pick(world.nodes.filter(isUsable));
  for (let key = 0; key < keyCount; key++) {
    const hints = node.hints.filter((hint) => hint.key === key).map(({ record }) => record);
    world.check.diskLost(key, hints.reduce(mergeHeld, node.records[key] ?? nothingHeld));
  }
  crash(world, node);
  node.hasLostDisk = true;
  node.store = world.newStore();
  node.map = world.firstMap;
  node.votes = { number: 0, promised: 0, accepted: undefined };
  node.records.fill(nothingHeld);
  node.finished.fill(0);
  node.hints = [];
  world.trace?.(`${node.id} loses its disk and gets the new store ${node.store}`);
}
