/**
 * How a watch goes on when a home that it follows cannot be followed any more, without a gap.
 *
 * A comparison has told the home what position another home had in its own log before it, and the home holds all that the other one held by then.
 * Whoever has read the home's log up to the end of that comparison knows all of it, and can read on in the other log from there. What comes again by
 * that is marked as replayed, and so is everything until the logs show that the new homes hold all that was told of the former one: until then a state
 * may be older than one that the client had.
 *
 * `test/model/watch` plays these rules at random.
 */

import type { NodeId, PartitionId } from '../identity.ts';
import { planOf, type ReplicasOf } from './followed-replicas.ts';
import { type FollowedPlace, isLater, type LogPlace, type ResumePoint } from './resume-point.ts';

/** What a watch may follow: the homes of the partitions that are watched. */
export interface WatchedReplicas {
  readonly partitions: readonly PartitionId[];
  readonly replicasOf: ReplicasOf;
  readonly self: NodeId;
}

/** The homes to follow from now on, and where. The same object: nothing has to change. `undefined`: not without a gap. */
export function moveWatch(
  point: ResumePoint,
  { partitions, replicasOf, self }: WatchedReplicas,
  canGoOn: (place: LogPlace) => boolean,
): Pick<ResumePoint, 'places' | 'others' | 'ahead'> | undefined {
  const left = point.places.filter((place) => !canGoOn(place));
  if (left.length === 0) return point;
  const plan = planOf(
    point.places.map(({ node }) => node),
    partitions,
    replicasOf,
  );
  if (plan === undefined) return undefined;
  const others = new Map(point.others.map((place) => [place.node, place]));
  // What others say of a home that was followed is not about the partitions that were followed there.
  const isLeft = ({ node }: LogPlace): boolean => left.some((place) => place.node === node);
  const next = new Map<NodeId, FollowedPlace>();
  for (const place of point.places) if (!left.includes(place)) next.set(place.node, place);
  for (const [at, partition] of partitions.entries()) {
    if (!left.includes(point.places[plan[at] as number] as FollowedPlace)) continue;
    const replicas = replicasOf(partition);
    // The first home of the list is followed, whatever others there are.
    const taker = [...next.keys()].find((node) => replicas.includes(node));
    const candidates = replicas
      .flatMap((node) => others.get(node) ?? [])
      .filter((place) => !isLeft(place) && canGoOn(place));
    const place = candidates.find(({ node }) => node === (taker ?? self)) ?? candidates[0];
    if (place === undefined || (taker !== undefined && place.node !== taker)) return undefined;
    const known = next.get(place.node);
    if (known !== undefined && known.log !== place.log) return undefined;
    if (known === undefined || place.position < known.position)
      next.set(place.node, { ...place, readTo: known?.readTo ?? place.position });
  }
  return {
    places: [...next.values()],
    others: point.others.filter((place) => !isLeft(place)),
    ahead: aheadOf(point.ahead, left, next),
  };
}

function aheadOf(
  before: readonly LogPlace[],
  left: readonly FollowedPlace[],
  next: ReadonlyMap<NodeId, unknown>,
): readonly LogPlace[] {
  const told = left.map(({ node, log, readTo }) => ({ node, log, position: readTo }));
  // What a home has told itself it still holds.
  return laterPlaces(before, told).filter(({ node }) => !next.has(node));
}

/** What a followed home says of the other homes of its partitions. */
export interface ToldPlaces {
  readonly others: readonly LogPlace[];
}

/**
 * Where the watch could go on at each other home. Each followed home that shares a partition with it has to say so, and the earliest place counts.
 * `sharing`: by node, the places in the list of those homes.
 */
export function placesOfOthers(
  followed: readonly ToldPlaces[],
  sharing: ReadonlyMap<NodeId, readonly number[]>,
): readonly LogPlace[] {
  const places: LogPlace[] = [];
  for (const [node, replicas] of sharing) {
    let earliest: LogPlace | undefined;
    for (const at of replicas) {
      const place = followed[at]?.others.find((other) => other.node === node);
      if (place === undefined) {
        earliest = undefined;
        break;
      }
      if (earliest === undefined || isLater(earliest, place)) earliest = place;
    }
    if (earliest !== undefined) places.push(earliest);
  }
  return places;
}

/**
 * Of each node the later place. What a client knows of another home it knows for good, so a home that has not said anything yet since the watch went on
 * takes nothing away.
 */
export function laterPlaces(known: readonly LogPlace[], told: readonly LogPlace[]): readonly LogPlace[] {
  const later = new Map(known.map((place) => [place.node, place]));
  for (const place of told) {
    const before = later.get(place.node);
    if (before === undefined || isLater(place, before)) later.set(place.node, place);
  }
  return [...later.values()];
}

/** The former homes of which the followed ones may still lack something. */
export function stillAhead(ahead: readonly LogPlace[], others: readonly LogPlace[]): readonly LogPlace[] {
  return ahead.filter((left) => {
    const held = others.find(({ node }) => node === left.node);
    return held === undefined || isLater(left, held);
  });
}
