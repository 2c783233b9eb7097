/** The replica role, which serves calls, copies and transfers records, and replays hints. */

import { countIn, lackingGroup, quorumOf } from '../../../src/core/consistency-level.ts';
import { hear, reroute } from './clients.ts';
import { isNextOwner, isOwner, nextOwners, type Owners, ownerSets } from './cluster-map.ts';
import { type HeldRecord, mergeHeld, nothingHeld } from './held-record.ts';
import { countVote, vote } from './register.ts';
import {
  type Hint,
  isUsable,
  keyCount,
  type Message,
  type Node,
  type Progress,
  type World,
} from './world.ts';

export function deliver(world: World, message: Message): void {
  const { kind, from, to: node, map, request, key } = message;
  if (node.state === 'left' || node.state === 'down') return;
  switch (kind) {
    case 'map':
    case 'rejected':
      world.learn(node, map);
      if (request !== undefined && !request.isOver && request.map.number < node.map.number) {
        reroute(world, request);
      }
      return;
    case 'prepare':
    case 'accept':
      world.learn(node, map);
      vote(world, node, message);
      return;
    case 'promise':
    case 'accepted':
      countVote(world, node, message);
      return;
    case 'answer':
    case 'stored':
      if (request !== undefined) hear(world, request, message);
      return;
    case 'compared':
      endExchange(world, node, message);
      return;
    case 'handed-over':
      if (node.handingOver[key]?.map === map) node.handingOver[key].reached.add(from.id);
      return;
    case 'hint-taken':
      if (message.hint?.delivery?.map === map) message.hint.delivery.reached.add(from.id);
      return;
    case 'store':
    case 'read':
    case 'compare':
    case 'hand-over':
    case 'hint':
      if (!node.hasLostDisk) serve(world, message, responses[kind]);
  }
}

const responses = {
  store: 'stored',
  read: 'answer',
  compare: 'compared',
  'hand-over': 'handed-over',
  hint: 'hint-taken',
} as const;

/** Serves a call that was routed by the node's current map, and rejects a call from an older map. */
function serve(world: World, message: Message, response: Message['kind']): void {
  const { kind, from, to: node, map, key, request, attempt, hint } = message;
  world.learn(node, map);
  const { bug } = world;
  const isUnchecked =
    bug === 'no-fence' || bug === 'naive-change' || (bug === 'own-replica-unchecked' && from === node);
  const takes = isOwner(node.map, key, node.id) || (kind !== 'read' && isNextOwner(node.map, key, node.id));
  if (!isUnchecked && (map.number < node.map.number || !takes)) {
    world.send('rejected', node, from, node.map, key, { request });
    return;
  }
  if (kind !== 'read') take(node, key, message.record);
  const record = recordOf(node, key);
  world.send(response, node, from, map, key, { record, request, attempt, hint });
}

function recordOf(node: Node, key: number): HeldRecord {
  return node.records[key] ?? nothingHeld;
}

function take(node: Node, key: number, record: HeldRecord): void {
  node.records[key] = mergeHeld(recordOf(node, key), record);
}

function drop(world: World, node: Node, key: number): void {
  node.records[key] = nothingHeld;
  node.finished[key] = 0;
  node.handingOver[key] = undefined;
  world.trace?.(`${node.id} drops key ${key}`);
}

/** Returns the number of old replicas that a new replica must sync with. */
function sourcesNeeded({ bug, mayLoseDisk }: World, old: Owners): number {
  if (bug === 'one-source') return 1;
  return mayLoseDisk || bug === 'quorum-of-sources' ? quorumOf(old.length) : old.length;
}

/** Merges an old replica's record into a new replica. */
function endExchange(world: World, node: Node, { from, map, key, record }: Message): void {
  if (node.hasLostDisk) return;
  if (!isOwner(node.map, key, node.id) && !isNextOwner(node.map, key, node.id)) return;
  take(node, key, record);
  const comparing = node.comparing[key];
  const isEarlyEnough = world.bug === 'early-comparison';
  if (comparing?.map !== map || (map !== node.map && !isEarlyEnough)) return;
  comparing.reached.add(from.id);
  if (map.next === undefined || (map.step !== 'joint' && !isEarlyEnough)) return;
  finishIfCompared(world, node, key, comparing);
}

function finishIfCompared(world: World, node: Node, key: number, { map, reached }: Progress): void {
  const old = map.owners[key] as Owners;
  const responses = sourcesNeeded(world, old);
  if (lackingGroup([{ nodes: old, responses }], (id) => reached.has(id)) !== undefined) return;
  node.finished[key] = map.number;
  world.trace?.(`${node.id} has finished key ${key} under map ${map.number}`);
}

export function workOnRecords(world: World, node: Node): void {
  for (let key = 0; key < keyCount; key++) {
    const { map, id } = node;
    if (isNextOwner(map, key, id)) {
      fill(world, node, key);
      continue;
    }
    const isReplaced =
      map.step === 'joint' &&
      nextOwners(map, key).every((next) => (world.node(next).finished[key] as number) >= map.number);
    if (world.bug === 'early-drop' && isReplaced) drop(world, node, key);
    if (isOwner(map, key, id)) repairAnother(world, node, key);
    else handOver(world, node, key);
  }
}

/** Syncs a new replica with the old replicas. */
function fill(world: World, node: Node, key: number): void {
  const { map, id } = node;
  const old = map.owners[key] as Owners;
  if (map.step === 'copy' && world.bug !== 'early-comparison') {
    // This copy is only an optimization, so any source will do.
    if (world.random.percent(5)) {
      world.send('compare', node, world.node(world.random.pick(old)), map, key);
    }
    return;
  }
  if ((node.finished[key] as number) >= map.number) return;
  const record = recordOf(node, key);
  let comparing = node.comparing[key];
  if (comparing?.map !== map) {
    comparing = { map, reached: new Set(old.filter((each) => each === id)), record };
    node.comparing[key] = comparing;
  }
  const { reached } = comparing;
  if (old.length === 1 && old[0] === id) {
    finishIfCompared(world, node, key, comparing);
    return;
  }
  // Sync with no more replicas than the rule requires. Additional sources would hide a flaw in the rule.
  const lacking =
    sourcesNeeded(world, old) - countIn({ nodes: old, responses: 0 }, (each) => reached.has(each));
  const silent = world.shuffled(old.filter((each) => !reached.has(each)));
  for (const to of silent.slice(0, Math.max(1, lacking))) {
    world.send('compare', node, world.node(to), map, key, { record });
  }
}

function repairAnother(world: World, node: Node, key: number): void {
  const to = world.random.pick(node.map.owners[key] as Owners);
  if (!world.random.percent(world.bug === 'naive-change' ? 20 : 1)) return;
  world.send('hand-over', node, world.node(to), node.map, key, { record: recordOf(node, key) });
}

/** Transfers a former replica's record, and drops it once all current replicas have it. */
function handOver(world: World, node: Node, key: number): void {
  const { map } = node;
  const record = recordOf(node, key);
  if (record.seen === 0 || !world.random.percent(world.handOverPercent)) return;
  let handing = node.handingOver[key];
  if (handing?.map !== map || handing.record !== record) {
    handing = { map, reached: new Set(), record };
    node.handingOver[key] = handing;
  }
  const { reached } = handing;
  const owners = map.owners[key] as Owners;
  const alive = owners.filter((owner) => !world.node(owner).hasLostDisk);
  const isHandedOver = alive.length >= quorumOf(owners.length) && alive.every((owner) => reached.has(owner));
  if (isHandedOver || world.bug === 'drop-without-handover') {
    drop(world, node, key);
    return;
  }
  for (const to of alive) world.send('hand-over', node, world.node(to), map, key, { record });
}

/** Replays a hint. The hint is done when all remaining replicas have it and they form a quorum of each set. */
export function deliverHint(world: World, node: Node): void {
  if (node.hints.length === 0) return;
  const { map } = node;
  const hint: Hint = world.random.pick(node.hints);
  const { key, record } = hint;
  const sets = ownerSets(map, key);
  const isAlive = (owner: Owners[number]): boolean => isUsable(world.node(owner));
  const quorums = sets.map((nodes) => ({ nodes, responses: quorumOf(nodes.length) }));
  if (lackingGroup(quorums, isAlive) !== undefined) return;
  if (hint.delivery?.map !== map) hint.delivery = { map, reached: new Set(), record };
  const { reached } = hint.delivery;
  const owners = new Set(sets.flat().filter(isAlive));
  if ([...owners].every((owner) => reached.has(owner))) {
    node.hints = node.hints.filter((each) => each !== hint);
    return;
  }
  for (const to of owners) world.send('hint', node, world.node(to), map, key, { record, hint });
}
