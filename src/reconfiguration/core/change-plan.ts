/**
 * Plans a membership change: computes the target arrangement for an operator's request, and which data must move. If a change is
 * already in the copy phase, the new plan starts from that change's target and replaces the change.
 */

import {
  type Arrangement,
  type ClusterMap,
  hasRegions,
  type MapMember,
  membersOf,
} from '../../core/cluster-map/cluster-map.ts';
import { hasShards, machineEntries, shardsOf } from '../../core/cluster-map/shards.ts';
import { hostPort } from '../../core/host-port.ts';
import type { NodeId } from '../../core/identity.ts';
import { layoutProblems, ringNameOf, weightMax, weightMin, zoneLengthMax } from '../../core/layout/layout.ts';
import { machineCount, machineOf, shortNames } from '../../core/layout/machines.ts';
import { partitionShortage } from '../../core/layout/partition-shortage.ts';
import { hasSameOwners } from '../../core/layout/same-owners.ts';
import type { Hash64 } from '../../core/layout/token.ts';
import { beginChange, followedBy, type LostMembers, type MapDraft, usualCopies } from './change-steps.ts';
import { copiesLeft } from './copies-left.ts';
import { movesTo, type PlannedMoves, replicationPairs } from './planned-moves.ts';
import { regionsGivenUp } from './region-loss.ts';
import {
  checkRegionOf,
  checkRegionRequest,
  namedArrangement,
  planRegions,
  type RegionRequest,
} from './region-plan.ts';
import { PlanRejected, type Rejection } from './rejection.ts';

/** A request names machines, not their shards, except in `lost`. That keeps a plan small enough to gossip. */
export interface ChangeRequest extends RegionRequest {
  readonly add?: readonly MapMember[];
  readonly remove?: readonly NodeId[];
  /** Pairs of a member and its replacement. The replacement inherits the member's ring name, weight and partitions. */
  readonly replace?: readonly (readonly [member: NodeId, by: MapMember])[];
  readonly weights?: Readonly<Record<string, number>>;
  readonly zones?: Readonly<Record<string, string>>;
  /** The removed or replaced nodes that are permanently down. Any data stored only on them is lost. */
  readonly lost?: readonly NodeId[];
  /** Set if a recovery gave up all the removed nodes. Buckets then keep only as many copies as there are members left. */
  readonly lowersCopies?: true;
}

export type PlannedChange = Rejection | Plan;

export interface Plan {
  readonly kind: 'planned';
  /**
   * The current arrangement, as it will be when the change starts. In a cluster with regions, the plan may
   * give its buckets new owner classes and default levels.
   */
  readonly present: Arrangement;
  readonly next: Arrangement;
  readonly moves: PlannedMoves;
  /** Warnings that the operator should read before applying the plan. */
  readonly notes: readonly string[];
}

/**
 * Returns the map that starts a plan. A plan that only names the cluster's region moves no data, so the same
 * map also completes it.
 */
export function startPlan(
  map: ClusterMap,
  { nameRegion }: ChangeRequest,
  { present, next }: Plan,
  lost: LostMembers,
): MapDraft {
  if (nameRegion !== undefined) return { ...followedBy(map, { present: next }), firstRegion: nameRegion };
  return beginChange({ ...map, present: { ...map.present, buckets: present.buckets } }, next, lost);
}

export function planChange(map: ClusterMap, request: ChangeRequest, hash: Hash64): PlannedChange {
  try {
    return request.nameRegion === undefined ? planned(map, request, hash) : named(map, request, hash);
  } catch (error) {
    if (error instanceof PlanRejected) return error.rejection;
    throw error;
  }
}

function named(map: ClusterMap, { nameRegion = '', ...others }: ChangeRequest, hash: Hash64): Plan {
  if (Object.values(others).some((part) => Object.keys(part).length > 0))
    throw new PlanRejected('--name-region cannot be combined with other changes; apply it alone first');
  const next = namedArrangement(map, nameRegion);
  return {
    kind: 'planned',
    present: map.present,
    next,
    moves: movesTo(map, next.members, replicationPairs(map.present, next), hash),
    notes: [
      `all members will be in the region ${nameRegion}, and no data will move`,
      'you cannot rename the region afterward, or downgrade to a release without regions',
    ],
  };
}

function planned(map: ClusterMap, request: ChangeRequest, hash: Hash64): Plan {
  const { present, change } = map;
  if (change !== undefined && change.step !== 'copy') {
    throw new PlanRejected(
      'a membership change is finishing; plan the next one when "kindred cluster status" shows no change in progress',
      'state',
    );
  }
  const base = change?.other ?? present;
  checkRegionRequest(map, request);
  const members = membersAfter(map, base.members, request);
  const count = machineCount(members);
  const lowered = base.buckets.filter(
    ({ replication, conflictPolicy }) =>
      request.lowersCopies === true && replication > count && conflictPolicy !== 'linearizable',
  );
  const buckets = base.buckets.map((each) =>
    lowered.includes(each) ? { ...each, replication: count } : each,
  );
  const target: Arrangement = { members, buckets };
  const regional = hasRegions(map) ? planRegions(map, target, request) : undefined;
  const next = regional?.next ?? target;
  checkMembers(map, next);
  // A plan that only declares a member lost is not a no-op, because it may unblock the change in progress.
  const isOneLost = request.lost?.some((id) => change?.without?.includes(id) !== true) ?? false;
  if (isSame(members, base.members) && hasSameCopies(next, base) && !isOneLost)
    throw new PlanRejected('the plan would not change anything');
  if (isSame(members, present.members) && hasSameCopies(next, present)) {
    throw new PlanRejected('this would undo the change in progress; abort that change instead', 'state');
  }
  const losses = [
    ...lossNotes(map, request, hash),
    ...shardNotes(map, members, request),
    ...growthNotes(map, next),
  ];
  const moves = movesTo(map, members, replicationPairs(present, next), hash);
  const stays = moves.copies === 0 ? ['no data will move'] : [];
  if (regional !== undefined)
    return { kind: 'planned', ...regional, moves, notes: [...regional.notes, ...losses, ...stays] };
  const replication = usualCopies(map, next);
  const isThin = replication < 3 && count > replication;
  const notes = [
    ...(isThin
      ? [`each key will still have ${copiesText(replication)}, regardless of the number of members`]
      : []),
    ...lowered.map(({ name }) => `the replication factor of bucket ${name} will be lowered to ${count}`),
    ...losses,
    ...stays,
  ];
  return { kind: 'planned', present, next, moves, notes };
}

/** Returns the members of the next arrangement, sorted by ID. */
function membersAfter(
  map: ClusterMap,
  before: readonly MapMember[],
  {
    add = [],
    remove = [],
    replace = [],
    weights = {},
    zones = {},
    lost = [],
    removeRegions = [],
  }: ChangeRequest,
): readonly MapMember[] {
  const members = new Map<string, MapMember>(machineEntries(before).map((member) => [member.id, member]));
  const machines = new Map<string, string>(membersOf(map).map((member) => [member.id, machineOf(member)]));
  const take = (id: string): MapMember => {
    const member = members.get(id);
    const machine = machines.get(id) ?? id;
    if (machine !== id)
      throw new PlanRejected(`${id} is a shard, and a plan can only change its whole machine, ${machine}`);
    if (member === undefined)
      throw new PlanRejected(`${id} is not a member; the members are ${[...members.keys()].join(', ')}`);
    return member;
  };
  const leaving = new Set<string>();
  const leave = (id: string): MapMember => {
    const member = take(id);
    members.delete(id);
    leaving.add(id);
    return member;
  };
  const known = new Set<string>([...machines].flat());
  const isRemoved = ({ region }: MapMember): boolean => removeRegions.some((each) => each === region);
  const join = (member: MapMember, replaced?: MapMember): void => {
    const ids = [member.id, ...shardsOf(member).map(({ id }) => id)];
    const taken = ids.find((id) => known.has(id));
    if (taken !== undefined) throw new PlanRejected(whyTaken(map, taken));
    checkRegionOf(map, member, replaced);
    if (isRemoved(member))
      throw new PlanRejected(`${member.id} is in ${member.region}, which the plan removes`);
    for (const id of ids) known.add(id);
    members.set(member.id, member);
  };
  for (const id of remove) leave(id);
  for (const [id, by] of replace) {
    const former = leave(id);
    join({ ...by, weight: former.weight, ringName: ringNameOf(former) }, former);
  }
  for (const member of [...members.values()]) if (isRemoved(member)) leave(member.id);
  for (const member of add) join(withFreeRingName(member, members.values()));
  for (const [id, weight] of Object.entries(weights)) {
    // The negated form also rejects NaN.
    if (!(weight >= weightMin && weight <= weightMax)) {
      throw new PlanRejected(
        `the weight of ${id} must be between ${weightMin} and ${weightMax}, not ${weight}`,
      );
    }
    members.set(id, { ...take(id), weight });
  }
  for (const [id, zone] of Object.entries(zones)) {
    if (zone.length < 1 || zone.length > zoneLengthMax) {
      throw new PlanRejected(`the zone of ${id} must be 1 to ${zoneLengthMax} characters long`);
    }
    members.set(id, { ...take(id), zone });
  }
  for (const id of lost.map((node) => machines.get(node) ?? node)) {
    if (leaving.has(id) || (known.has(id) && !members.has(id))) continue;
    take(id);
    throw new PlanRejected(
      `${id} cannot be declared lost while it remains a member; remove or replace it in the same plan`,
    );
  }
  return [...members.values()].flatMap(shardsOf).sort((a, b) => (a.id < b.id ? -1 : 1));
}

/** Explains why a new node can't use this ID. */
function whyTaken({ present, change }: ClusterMap, id: NodeId): string {
  const isIn = (arrangement: Arrangement | undefined): boolean =>
    arrangement?.members.some((member) => member.id === id || member.machine === id) ?? false;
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

function checkMembers(map: ClusterMap, next: Arrangement): void {
  const { members, buckets } = next;
  // With regions, every bucket has its own copies, so the default replication factor has no effect.
  const replication = hasRegions(map) ? 1 : usualCopies(map, next);
  const copies = Math.max(replication, ...buckets.map(({ replication }) => replication));
  const count = machineCount(members);
  if (count < copies) {
    const tooWide = buckets.filter(({ replication }) => replication > count);
    // Name a linearizable bucket first, because lowering the other factors wouldn't help.
    const fixed = tooWide.find(({ conflictPolicy }) => conflictPolicy === 'linearizable');
    const bucket = fixed ?? tooWide.find(({ replication }) => replication === copies);
    const of = bucket === undefined ? '' : ` of bucket ${bucket.name}`;
    const remedy =
      fixed === undefined
        ? 'lower the replication factor first'
        : 'delete that bucket first, because the replication factor of a linearizable bucket cannot be lowered';
    throw new PlanRejected(
      `${count} ${count < members.length ? 'machine' : 'member'}${count === 1 ? '' : 's'} cannot hold the ${bucket?.replication ?? copies} copies${of}; add other nodes in the same plan, or ${remedy}`,
    );
  }
  const { partitions } = map;
  const [problem] = layoutProblems({ version: map.number + 1, members, replication, partitions });
  if (problem !== undefined) throw new PlanRejected(problem.text);
  const byAddress = new Map<string, string>();
  for (const { id, host, peerPort } of members) {
    const address = hostPort({ host, port: peerPort });
    const other = byAddress.get(address);
    if (other !== undefined) throw new PlanRejected(`${other} and ${id} have the same address, ${address}`);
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

function shardNotes(
  map: ClusterMap,
  members: readonly MapMember[],
  { replace = [] }: ChangeRequest,
): string[] {
  const notes = replace.flatMap(([old, by]) => {
    const host = membersOf(map).find((member) => machineOf(member) === old)?.host;
    if (by.shards === undefined || host !== by.host) return [];
    return `${by.id} copies the data of ${old} on the same host, which needs disk space for both copies`;
  });
  if (!hasShards(map) && members.some(({ machine }) => machine !== undefined))
    notes.push('once the cluster has had shards, you cannot downgrade it to a release without them');
  const addsShards =
    members.length > map.present.members.length && members.some(({ machine }) => machine !== undefined);
  const shortage = addsShards ? partitionShortage(members, map.partitions) : undefined;
  if (shortage !== undefined)
    notes.push(`${shortage.text}; the number of partitions cannot change, so consider fewer shards`);
  return notes;
}

/** Announces the warnings (core/warning.ts) that a single machine gets by growing. */
function growthNotes({ present }: ClusterMap, { members, buckets }: Arrangement): readonly string[] {
  const [only, ...others] = new Set(present.members.map(machineOf));
  const next = new Set(members.map(machineOf));
  if (only === undefined || others.length > 0 || next.size === 1) return [];
  return buckets
    .filter(({ conflictPolicy, replication }) => conflictPolicy === 'linearizable' && replication === 1)
    .map(
      ({ name }) =>
        `the linearizable bucket ${name} will still have one replica; move its keys to a new bucket afterward`,
    );
}

function lossNotes(map: ClusterMap, { lost = [] }: ChangeRequest, hash: Hash64): readonly string[] {
  if (lost.length === 0) return [];
  const which =
    regionsGivenUp(map, lost).length === 0
      ? 'those at ONE or ANY, and buffered writes'
      : 'those that had not reached another region yet';
  const notes = [
    `writes stored only on ${shortNames(membersOf(map), lost).join(' and ')} will be lost: ${which}`,
  ];
  const left = copiesLeft(map, lost, hash);
  if (left.none > 0) {
    const of = `${left.none} of ${map.partitions} partitions`;
    notes.push(
      `no other node has a copy of ${of} in buckets with ${copiesText(left.copies)}; their keys will be lost`,
    );
  }
  return notes;
}

function copiesText(copies: number): string {
  return copies === 1 ? '1 copy' : `${copies} copies`;
}
