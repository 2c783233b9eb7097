/**
 * Plans a membership change: computes the target arrangement for an operator's request, and which data must move. If a change is
 * already in the copy phase, the new plan starts from that change's target and replaces the change.
 */

import type { NodeId } from '../identity.ts';
import { layoutProblems, ringNameOf, weightMax, weightMin, zoneLengthMax } from '../layout/layout.ts';
import { Placement } from '../layout/placement.ts';
import { hasSameOwners } from '../layout/same-owners.ts';
import type { Hash64 } from '../layout/token.ts';
import { type Arrangement, type ClusterMap, type MapMember, membersOf } from './cluster-map.ts';
import { copiesLeft } from './copies-left.ts';

export interface ChangeRequest {
  readonly add?: readonly MapMember[];
  readonly remove?: readonly NodeId[];
  /** Pairs of a member and its replacement. The replacement inherits the member's ring name, weight and partitions. */
  readonly replace?: readonly (readonly [member: NodeId, by: MapMember])[];
  readonly weights?: Readonly<Record<string, number>>;
  readonly zones?: Readonly<Record<string, string>>;
  /** Departing nodes that are permanently down. */
  readonly lost?: readonly NodeId[];
}

export type PlannedChange =
  /** `reason` is a human-readable sentence that explains the problem and the remedy. */
  | { readonly kind: 'refused'; readonly cause: 'request' | 'state'; readonly reason: string }
  | {
      readonly kind: 'planned';
      readonly next: Arrangement;
      readonly moves: PlannedMoves;
      /** Warnings that the operator should read before applying the plan. */
      readonly notes: readonly string[];
    };

/** The data movement for buckets with the default replication factor. */
export interface PlannedMoves {
  /** The number of partition copies that move to another node. */
  readonly copies: number;
  /** The total number of partition copies. */
  readonly of: number;
  /** One entry per member, including joining and leaving ones, sorted by ID. */
  readonly members: readonly PlannedMove[];
}

/** The partition counts of one member. */
export interface PlannedMove {
  readonly node: NodeId;
  readonly before: number;
  readonly after: number;
  /** The number of partitions that the member must copy. */
  readonly gains: number;
}

class Rejected extends Error {
  readonly refusal: Extract<PlannedChange, { readonly kind: 'refused' }>;
  constructor(reason: string, cause: 'request' | 'state' = 'request') {
    super(reason);
    this.refusal = { kind: 'refused', cause, reason };
  }
}

export function planChange(map: ClusterMap, request: ChangeRequest, hash: Hash64): PlannedChange {
  try {
    return planned(map, request, hash);
  } catch (error) {
    if (error instanceof Rejected) return error.refusal;
    throw error;
  }
}

function planned(map: ClusterMap, request: ChangeRequest, hash: Hash64): PlannedChange {
  const { present, change } = map;
  if (change !== undefined && change.step !== 'copy') {
    throw new Rejected(
      'a membership change is finishing; plan the next one when "cluster status" shows no change in progress',
      'state',
    );
  }
  const base = change?.other ?? present;
  const members = membersAfter(map, base.members, request);
  const next: Arrangement = { members, buckets: base.buckets };
  checkMembers(map, next);
  // A plan that only declares a member lost is not a no-op, because it may unblock the change in progress.
  const isOneLost = request.lost?.some((id) => change?.without?.includes(id) !== true) ?? false;
  if (isSame(members, base.members) && !isOneLost) throw new Rejected('the plan would not change anything');
  if (isSame(members, present.members) && hasSameCopies(next, present)) {
    throw new Rejected('this would undo the change in progress; abort that change instead', 'state');
  }
  const moves = movesBetween(map, present.members, members, hash);
  return { kind: 'planned', next, moves, notes: notesOn(map, next, { request, moves, hash }) };
}

/** Returns the members of the next arrangement, sorted by ID. */
function membersAfter(
  map: ClusterMap,
  before: readonly MapMember[],
  { add = [], remove = [], replace = [], weights = {}, zones = {}, lost = [] }: ChangeRequest,
): readonly MapMember[] {
  const members = new Map<string, MapMember>(before.map((member) => [member.id, member]));
  const take = (id: string): MapMember => {
    const member = members.get(id);
    if (member === undefined)
      throw new Rejected(`${id} is not a member; the members are ${[...members.keys()].join(', ')}`);
    return member;
  };
  const leaving = new Set<string>();
  const leave = (id: string): MapMember => {
    const member = take(id);
    members.delete(id);
    leaving.add(id);
    return member;
  };
  const known = new Set<string>(membersOf(map).map(({ id }) => id));
  const join = (member: MapMember): void => {
    if (known.has(member.id)) throw new Rejected(whyTaken(map, member.id));
    known.add(member.id);
    members.set(member.id, member);
  };
  for (const id of remove) leave(id);
  for (const [id, by] of replace) {
    const former = leave(id);
    join({ ...by, weight: former.weight, ringName: ringNameOf(former) });
  }
  for (const member of add) join(withFreeRingName(member, members.values()));
  for (const [id, weight] of Object.entries(weights)) {
    // The negated form also rejects NaN.
    if (!(weight >= weightMin && weight <= weightMax)) {
      throw new Rejected(`the weight of ${id} must be between ${weightMin} and ${weightMax}, not ${weight}`);
    }
    members.set(id, { ...take(id), weight });
  }
  for (const [id, zone] of Object.entries(zones)) {
    if (zone.length < 1 || zone.length > zoneLengthMax) {
      throw new Rejected(`the zone of ${id} must be 1 to ${zoneLengthMax} characters long`);
    }
    members.set(id, { ...take(id), zone });
  }
  for (const id of lost) {
    if (leaving.has(id) || (known.has(id) && !members.has(id))) continue;
    take(id);
    throw new Rejected(
      `${id} cannot be declared lost while it remains a member; remove or replace it in the same plan`,
    );
  }
  return [...members.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
}

/** Explains why a new node can't use this ID. */
function whyTaken({ present, change }: ClusterMap, id: NodeId): string {
  const isIn = (arrangement: Arrangement | undefined): boolean =>
    arrangement?.members.some((member) => member.id === id) ?? false;
  if (!isIn(present)) return `${id} is already being added`;
  if (change !== undefined && !isIn(change.other))
    return `${id} is being removed; abort that change to keep it`;
  return `${id} is already a member; start the new node with another ID, or replace ${id}`;
}

/** Picks an unused ring name. Another member may already use this ID as its ring name, inherited from a node that it replaced. */
function withFreeRingName(member: MapMember, others: Iterable<MapMember>): MapMember {
  const taken = new Set([...others].map(ringNameOf));
  if (!taken.has(member.id)) return member;
  let count = 2;
  // Node IDs never contain a dot, so this name can't collide with a node ID.
  while (taken.has(`${member.id}.${count}`)) count++;
  return { ...member, ringName: `${member.id}.${count}` };
}

function checkMembers(map: ClusterMap, { members, buckets }: Arrangement): void {
  const copies = Math.max(map.replication, ...buckets.map(({ replication }) => replication));
  if (members.length < copies) {
    const bucket = buckets.find(({ replication }) => replication === copies)?.name;
    const of = bucket === undefined ? '' : ` of bucket ${bucket}`;
    throw new Rejected(
      `${members.length} ${members.length === 1 ? 'member' : 'members'} cannot hold the ${copies} copies${of}; add other nodes in the same plan, or lower the replication factor first`,
    );
  }
  const { partitions, replication } = map;
  const [problem] = layoutProblems({ version: map.number + 1, members, replication, partitions });
  if (problem !== undefined) throw new Rejected(problem.text);
  const byAddress = new Map<string, string>();
  for (const { id, host, peerPort } of members) {
    const address = `${host}:${peerPort}`;
    const other = byAddress.get(address);
    if (other !== undefined) throw new Rejected(`${other} and ${id} have the same address, ${address}`);
    byAddress.set(address, id);
  }
}

function hasSameCopies(next: Arrangement, { members, buckets }: Arrangement): boolean {
  return hasSameOwners(
    { present: { members, buckets: next.buckets }, change: undefined },
    { present: { members, buckets }, change: undefined },
  );
}

function isSame(some: readonly MapMember[], others: readonly MapMember[]): boolean {
  const textOf = (members: readonly MapMember[]): string =>
    members
      .map(({ id, host, peerPort, clientPort, httpPort, zone, weight, ringName = id }) =>
        [id, host, peerPort, clientPort, httpPort, zone, weight, ringName].join(' '),
      )
      .sort()
      .join('\n');
  return textOf(some) === textOf(others);
}

function placementOf(
  { partitions }: ClusterMap,
  members: readonly MapMember[],
  replication: number,
  hash: Hash64,
): Placement {
  return new Placement({ version: 1, members, replication, partitions }, replication, hash);
}

function movesBetween(
  map: ClusterMap,
  before: readonly MapMember[],
  after: readonly MapMember[],
  hash: Hash64,
  replication: number = map.replication,
): PlannedMoves {
  const { partitions } = map;
  const [former, later] = [before, after].map((members) => placementOf(map, members, replication, hash)) as [
    Placement,
    Placement,
  ];
  const nodes = [...new Set([...before, ...after].map(({ id }) => id))].sort();
  const members = nodes.map((node): PlannedMove => {
    const owned = new Set(former.ownedPartitions(node));
    const next = later.ownedPartitions(node);
    const gains = next.filter((partition) => !owned.has(partition)).length;
    return { node, before: owned.size, after: next.length, gains };
  });
  const copies = members.reduce((sum, { gains }) => sum + gains, 0);
  return { copies, of: partitions * replication, members };
}

function notesOn(
  map: ClusterMap,
  { members, buckets }: Arrangement,
  {
    request: { lost = [] },
    moves,
    hash,
  }: { readonly request: ChangeRequest; readonly moves: PlannedMoves; readonly hash: Hash64 },
): readonly string[] {
  const notes: string[] = [];
  const { present, partitions } = map;
  if (map.replication < 3 && members.length > map.replication)
    notes.push(
      `each key will still have ${copiesText(map.replication)}, regardless of the number of members`,
    );
  if (lost.length > 0) {
    notes.push(
      `writes stored only on ${lost.join(' and ')} will be lost: those at ONE or ANY, and buffered writes`,
    );
    const left = copiesLeft({ partitions, present }, lost, hash);
    if (left.none > 0) {
      const of = `${left.none} of ${partitions} partitions`;
      notes.push(
        `no other node has a copy of ${of} in buckets with ${copiesText(left.copies)}; their keys will be lost`,
      );
    }
  }
  if (moves.copies === 0) {
    const others = [...new Set(buckets.map(({ replication }) => replication))]
      .filter((replication) => replication !== map.replication)
      .filter((replication) => movesBetween(map, present.members, members, hash, replication).copies > 0);
    if (others.length === 0) notes.push('no data will move');
    else notes.push(`only keys in buckets with ${others.map(copiesText).join(' or ')} will move`);
  }
  return notes;
}

function copiesText(copies: number): string {
  return copies === 1 ? '1 copy' : `${copies} copies`;
}
