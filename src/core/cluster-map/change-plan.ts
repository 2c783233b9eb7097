/**
 * Plans a change of members: the arrangement that follows from what an operator asks for, and what it moves. While a change is in `copy`
 * the plan starts from what that change leads to, and takes its place.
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
  /** A member, and the node that takes over its ring name and weight, and so its partitions. */
  readonly replace?: readonly (readonly [member: NodeId, by: MapMember])[];
  /** By member. */
  readonly weights?: Readonly<Record<string, number>>;
  /** By member. */
  readonly zones?: Readonly<Record<string, string>>;
  /** Leaving nodes that will not come back. */
  readonly lost?: readonly NodeId[];
}

export type PlannedChange =
  /** `reason`: what is wrong and what to do, in one sentence for people. */
  | { readonly kind: 'refused'; readonly cause: 'request' | 'state'; readonly reason: string }
  | {
      readonly kind: 'planned';
      readonly next: Arrangement;
      readonly moves: PlannedMoves;
      /** What an operator should read before applying the plan. */
      readonly notes: readonly string[];
    };

/** Of the buckets with the usual number of copies. */
export interface PlannedMoves {
  /** Copies of partitions that get another owner. */
  readonly copies: number;
  /** All copies of partitions. */
  readonly of: number;
  /** By member, sorted by id, with those that come or go. */
  readonly members: readonly PlannedMove[];
}

/** Partitions of one member. */
export interface PlannedMove {
  readonly node: NodeId;
  readonly before: number;
  readonly after: number;
  /** To be copied to it. */
  readonly gains: number;
}

/** Why a request cannot be carried out. */
class Rejected extends Error {
  readonly refusal: Extract<PlannedChange, { readonly kind: 'refused' }>;
  constructor(reason: string, cause: 'request' | 'state' = 'request') {
    super(reason);
    this.refusal = { kind: 'refused', cause, reason };
  }
}

/** What becomes of the cluster if an operator's request is carried out. */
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
      'a change is about to end: plan the next one when "cluster status" shows none',
      'state',
    );
  }
  const base = change?.other ?? present;
  const members = membersAfter(map, base.members, request);
  const next: Arrangement = { members, buckets: base.buckets };
  checkMembers(map, next);
  // Members may turn out to be lost after a change has begun that waits for them.
  const isOneLost = request.lost?.some((id) => change?.without?.includes(id) !== true) ?? false;
  if (isSame(members, base.members) && !isOneLost) throw new Rejected('this changes nothing');
  if (isSame(members, present.members) && hasSameCopies(next, present)) {
    throw new Rejected(
      'this is how the cluster was before the change that is under way: abort that',
      'state',
    );
  }
  const moves = movesBetween(map, present.members, members, hash);
  return { kind: 'planned', next, moves, notes: notesOn(map, next, { request, moves, hash }) };
}

/** The members of the next arrangement, sorted by id. */
function membersAfter(
  map: ClusterMap,
  before: readonly MapMember[],
  { add = [], remove = [], replace = [], weights = {}, zones = {}, lost = [] }: ChangeRequest,
): readonly MapMember[] {
  const members = new Map<string, MapMember>(before.map((member) => [member.id, member]));
  const take = (id: string): MapMember => {
    const member = members.get(id);
    if (member === undefined)
      throw new Rejected(`${id} is no member: members are ${[...members.keys()].join(', ')}`);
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
    // Written this way round so that NaN is refused, too.
    if (!(weight >= weightMin && weight <= weightMax)) {
      throw new Rejected(`the weight of ${id} must be from ${weightMin} to ${weightMax}, not ${weight}`);
    }
    members.set(id, { ...take(id), weight });
  }
  for (const [id, zone] of Object.entries(zones)) {
    if (zone.length < 1 || zone.length > zoneLengthMax) {
      throw new Rejected(`the zone of ${id} must have 1 to ${zoneLengthMax} characters`);
    }
    members.set(id, { ...take(id), zone });
  }
  for (const id of lost) {
    if (leaving.has(id) || (known.has(id) && !members.has(id))) continue;
    take(id);
    throw new Rejected(`${id} stays a member, so it cannot be lost: remove or replace it, too`);
  }
  return [...members.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
}

/** Why no new node may have the id of this member. */
function whyTaken({ present, change }: ClusterMap, id: NodeId): string {
  const isIn = (arrangement: Arrangement | undefined): boolean =>
    arrangement?.members.some((member) => member.id === id) ?? false;
  if (!isIn(present)) return `${id} is being added already`;
  if (change !== undefined && !isIn(change.other))
    return `${id} is about to leave: abort that change to keep it`;
  return `${id} is a member already: start the new node under another id, or replace ${id}`;
}

/** A replacement has kept the ring name of a node that left. If a node with that id joins, it needs another. */
function withFreeRingName(member: MapMember, others: Iterable<MapMember>): MapMember {
  const taken = new Set([...others].map(ringNameOf));
  if (!taken.has(member.id)) return member;
  let count = 2;
  // No id contains a dot.
  while (taken.has(`${member.id}.${count}`)) count++;
  return { ...member, ringName: `${member.id}.${count}` };
}

function checkMembers(map: ClusterMap, { members, buckets }: Arrangement): void {
  const copies = Math.max(map.replication, ...buckets.map(({ replication }) => replication));
  if (members.length < copies) {
    const bucket = buckets.find(({ replication }) => replication === copies)?.name;
    const of = bucket === undefined ? '' : ` of bucket ${bucket}`;
    throw new Rejected(
      `${members.length} ${members.length === 1 ? 'member' : 'members'} cannot hold the ${copies} copies${of}: add other nodes in the same plan, or lower the copies first`,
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
    notes.push(`every key keeps ${copiesText(map.replication)}, however many members there are`);
  if (lost.length > 0) {
    notes.push(`what only ${lost.join(' and ')} had is lost: writes at ONE or ANY, and buffered ones`);
    const left = copiesLeft({ partitions, present }, lost, hash);
    if (left.none > 0) {
      const of = `${left.none} of ${partitions} partitions`;
      notes.push(
        `nobody else has a copy of ${of} of buckets with ${copiesText(left.copies)}: their keys are lost`,
      );
    }
  }
  if (moves.copies === 0) {
    const others = [...new Set(buckets.map(({ replication }) => replication))]
      .filter((replication) => replication !== map.replication)
      .filter((replication) => movesBetween(map, present.members, members, hash, replication).copies > 0);
    if (others.length === 0) notes.push('no data move');
    else notes.push(`only keys of buckets with ${others.map(copiesText).join(' or ')} move`);
  }
  return notes;
}

function copiesText(copies: number): string {
  return copies === 1 ? '1 copy' : `${copies} copies`;
}
