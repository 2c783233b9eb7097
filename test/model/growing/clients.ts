/** The coordinator's handling of client reads and writes. */

import { WriteCore } from '../../../src/coordinator/core/write-core.ts';
import { assert } from '../../../src/core/assert.ts';
import {
  countIn,
  lackingGroup,
  type ResponseGroup,
  requirementOf,
} from '../../../src/core/consistency-level.ts';
import type { NodeId } from '../../../src/core/identity.ts';
import type { OwnerLevel } from './check.ts';
import { type ClusterMap, isOwner, nextOwners, ownerSets } from './cluster-map.ts';
import { type HeldRecord, isSameHeld, mergeHeld, nothingHeld } from './held-record.ts';
import {
  type ClientRequest,
  keyCount,
  type Message,
  type Node,
  type ReadRequest,
  type World,
  type WriteRequest,
} from './world.ts';

/** Each write is one bit of a 32-bit number. */
const writesMax = 30;

export function startWrite(world: World, coordinator: Node): void {
  const { random } = world;
  const key = random.below(keyCount);
  const number = world.written[key] as number;
  if (number >= writesMax) return;
  world.written[key] = number + 1;
  const bit = 1 << number;
  const held = coordinator.records[key] ?? nothingHeld;
  const isDeletion = random.percent(25) && isOwner(coordinator.map, key, coordinator.id);
  if (!isDeletion && random.percent(6)) {
    // At ANY with no reachable replica, the hint is the only copy.
    const epoch = ++coordinator.epoch;
    coordinator.hints.push({ key, epoch, record: { seen: bit, live: bit }, delivery: undefined });
    world.hinted[key]?.push({ node: coordinator, bit, epoch });
    world.check.writeAcknowledged(key, 'any', bit, 0);
    world.trace?.(`${coordinator.id} keeps a hint of write ${number} of key ${key}`);
    return;
  }
  // A deletion supersedes the coordinator's record and the client's own writes at ANY, wherever those are stored.
  const known = random.percent(50)
    ? (world.hinted[key] ?? []).reduce((bits, hinted) => bits | hinted.bit, 0)
    : 0;
  const isAtOne = random.percent(world.writesAtOne);
  const request: WriteRequest = {
    ...newRequest(coordinator, key, isAtOne ? 'one' : random.pick(['quorum', 'quorum', 'quorum', 'all'])),
    kind: 'write',
    bit,
    record: isDeletion ? { seen: held.seen | known | bit, live: 0 } : { seen: bit, live: bit },
    deletes: isDeletion ? held.live | known : 0,
    storedBy: new Set(),
    core: undefined,
  };
  world.trace?.(
    `${coordinator.id} begins ${isDeletion ? 'deletion' : 'write'} ${number} of key ${key} at ${request.level}`,
  );
  world.requests.push(request);
  reroute(world, request);
}

export function startRead(world: World, coordinator: Node): void {
  const key = world.random.below(keyCount);
  const level = world.mayLoseDisk
    ? 'quorum'
    : world.random.pick<OwnerLevel>(['one', 'quorum', 'quorum', 'all']);
  const request: ReadRequest = {
    ...newRequest(coordinator, key, level),
    kind: 'read',
    promise: world.check.promiseTo(key, level),
    responses: new Map(),
    merged: undefined,
    holders: new Set(),
  };
  world.requests.push(request);
  reroute(world, request);
}

type NewRequest = Pick<
  ClientRequest,
  'coordinator' | 'key' | 'level' | 'map' | 'attempt' | 'groups' | 'isOver'
>;

function newRequest(coordinator: Node, key: number, level: OwnerLevel): NewRequest {
  return { coordinator, key, level, map: coordinator.map, attempt: 0, groups: [], isOver: false };
}

/** Routes the request by the coordinator's current map, and discards earlier responses. */
export function reroute(world: World, request: ClientRequest): void {
  const keepsResponses = world.bug === 'answers-kept';
  request.map = request.coordinator.map;
  request.attempt++;
  const { kind, level, key, map } = request;
  request.groups = groupsFor(world, kind, level, map, key);
  if (kind === 'write') {
    request.core = new WriteCore({
      replicas: [...nodesOf(request.groups)],
      groups: request.groups,
      syncedOnly: false,
    });
    if (keepsResponses) for (const node of request.storedBy) request.core.acknowledged(node, true);
    else request.storedBy.clear();
  } else if (!keepsResponses) {
    request.responses.clear();
    request.holders.clear();
    request.merged = undefined;
  }
  ask(world, request);
  if (keepsResponses) consider(world, request);
}

/** Returns the replica sets of a request and the number of responses required from each. */
export function groupsFor(
  { bug }: World,
  kind: ClientRequest['kind'],
  level: OwnerLevel,
  map: ClusterMap,
  key: number,
): readonly ResponseGroup[] {
  let owners = ownerSets(map, key);
  if (bug === `${kind}s-old-only`) owners = owners.slice(0, 1);
  if (bug === `${kind}s-new-only`) owners = owners.slice(-1);
  const requirement = requirementOf({ kind: 'level', level }, owners, kind);
  assert(requirement.kind === 'required', 'any number of replicas can satisfy these levels');
  return requirement.groups;
}

/** Sends the request to replicas that haven't responded. A write goes to all of them, and a read only to as many as it needs. */
export function ask(world: World, request: ClientRequest): void {
  if (request.kind === 'write') {
    sendWrite(world, request);
    return;
  }
  if (request.merged !== undefined) {
    sendRepairs(world, request, request.merged);
    return;
  }
  const { coordinator, key, map, groups, responses, attempt } = request;
  const asked = new Set<NodeId>();
  for (const group of groups) {
    const silent = world.shuffled(group.nodes.filter((node) => !responses.has(node)));
    const lacking = group.responses - countIn(group, (node) => responses.has(node));
    for (const node of silent.slice(0, Math.max(0, lacking))) asked.add(node);
  }
  for (const node of asked) world.send('read', coordinator, world.node(node), map, key, { request, attempt });
}

function sendWrite(world: World, request: WriteRequest): void {
  const { coordinator, key, map, groups, storedBy, record, attempt } = request;
  const targets = nodesOf(groups);
  // The new replicas also receive the write, but don't count toward its level.
  if (map.step === 'copy' && world.random.percent(30))
    for (const node of nextOwners(map, key)) targets.add(node);
  for (const node of targets) {
    if (storedBy.has(node)) continue;
    world.send('store', coordinator, world.node(node), map, key, { record, request, attempt });
  }
}

function sendRepairs(world: World, request: ReadRequest, record: HeldRecord): void {
  const { coordinator, key, map, groups, holders, attempt } = request;
  for (const node of nodesOf(groups)) {
    if (holders.has(node)) continue;
    world.send('store', coordinator, world.node(node), map, key, { record, request, attempt });
  }
}

function nodesOf(groups: readonly ResponseGroup[]): Set<NodeId> {
  return new Set(groups.flatMap(({ nodes }) => nodes));
}

export function hear(world: World, request: ClientRequest, { kind, from, attempt, record }: Message): void {
  if (request.isOver || (request.attempt !== attempt && world.bug !== 'answers-kept')) return;
  if (request.kind === 'write') {
    request.storedBy.add(from.id);
    request.core?.acknowledged(from.id, true);
  } else if (kind === 'stored') {
    request.holders.add(from.id);
  } else if (request.merged === undefined) {
    request.responses.set(from.id, record);
  }
  consider(world, request);
}

/** Completes the request if its consistency level is met. */
function consider(world: World, request: ClientRequest): void {
  const { coordinator, key, level, groups } = request;
  if (request.kind === 'write') {
    if (request.core?.step().kind !== 'done') return;
    world.endRequest(request);
    world.check.writeAcknowledged(key, level, request.bit, request.deletes);
    world.trace?.(`${coordinator.id} acknowledges write ${31 - Math.clz32(request.bit)} of key ${key}`);
    return;
  }
  const { responses, holders } = request;
  // At QUORUM or higher, a read waits until enough replicas hold its result, so that later reads can't return an older state.
  const isShort = (): boolean =>
    level !== 'one' && lackingGroup(groups, (node) => holders.has(node)) !== undefined;
  if (request.merged === undefined) {
    if (lackingGroup(groups, (node) => responses.has(node)) !== undefined) return;
    const merged = [...responses.values()].reduce(mergeHeld, nothingHeld);
    request.merged = merged;
    for (const [node, record] of responses) if (isSameHeld(record, merged)) holders.add(node);
    if (isShort()) sendRepairs(world, request, merged);
  }
  if (isShort()) return;
  world.endRequest(request);
  world.trace?.(
    `${coordinator.id} reads key ${key} at ${level}: knows ${writesIn(request.merged.seen)}, shows ${writesIn(request.merged.live)}`,
  );
  world.check.readResponded(key, level, request.promise, request.merged);
}

function writesIn(bits: number): string {
  const numbers = Array.from({ length: writesMax }, (_, at) => at).filter((at) => ((bits >> at) & 1) === 1);
  return numbers.length === 0 ? 'none' : numbers.join(' ');
}
