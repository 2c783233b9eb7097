/**
 * Moves a watch to other replicas without a gap. `test/model/watch` checks these rules with random schedules.
 *
 * When an anti-entropy exchange starts, the peer reports its log position. During the exchange, the followed replica receives
 * everything that the peer held at that position. Once a watch has read all the changes that the exchange produced, it can
 * therefore continue from the reported position in the peer's log.
 *
 * After a failover, changes are marked as replayed until the logs show that the new replicas hold everything that the old replica
 * sent. Until then, a change may be older than a state that the client has already seen, which sent-states.ts detects.
 */

import type { NodeId, PartitionId } from '../../core/identity.ts';
import { planOf, type ReplicasOf } from './followed-replicas.ts';
import { type FollowedPlace, isLater, type LogPlace, type ResumePoint } from './resume-point.ts';

export interface WatchedReplicas {
  readonly partitions: readonly PartitionId[];
  readonly replicasOf: ReplicasOf;
  readonly self: NodeId;
  /** Returns whether a node is in the same region as `self`. Such replicas are preferred. */
  readonly isLocal?: (node: NodeId) => boolean;
}

/**
 * Returns the replicas and positions to follow. Returns `point` itself if nothing has to change. Returns
 * `undefined` if the watch can't continue without a gap.
 */
export function moveWatch(
  point: ResumePoint,
  { partitions, replicasOf, self, isLocal }: WatchedReplicas,
  canResume: (place: LogPlace) => boolean,
): Pick<ResumePoint, 'places' | 'others' | 'ahead'> | undefined {
  const left = point.places.filter((place) => !canResume(place));
  if (left.length === 0) return point;
  const plan = planOf(
    point.places.map(({ node }) => node),
    partitions,
    replicasOf,
  );
  if (plan === undefined) return undefined;
  const others = new Map(point.others.map((place) => [place.node, place]));
  // Never fail over to a replica that the watch is leaving. That replica's position in `others` doesn't cover the partitions that
  // the watch was reading from it.
  const isLeft = ({ node }: LogPlace): boolean => left.some((place) => place.node === node);
  const next = new Map<NodeId, FollowedPlace>();
  for (const place of point.places) if (!left.includes(place)) next.set(place.node, place);
  for (const [at, partition] of partitions.entries()) {
    if (!left.includes(point.places[plan[at] as number] as FollowedPlace)) continue;
    const replicas = replicasOf(partition);
    // If the watch already follows one of the partition's replicas, the partition must move to the first such replica in the list.
    const taker = [...next.keys()].find((node) => replicas.includes(node));
    const candidates = replicas
      .flatMap((node) => others.get(node) ?? [])
      .filter((place) => !isLeft(place) && canResume(place));
    const place =
      candidates.find(({ node }) => node === (taker ?? self)) ??
      candidates.find(({ node }) => isLocal?.(node)) ??
      candidates[0];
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
  const reported = left.map(({ node, log, readTo }) => ({ node, log, position: readTo }));
  // Omit the replicas that the watch still follows, because a replica always has the changes that it sent.
  return laterPlaces(before, reported).filter(({ node }) => !next.has(node));
}

/** The log positions that a followed replica reports for the other replicas of its partitions. */
export interface ReportedPlaces {
  readonly others: readonly LogPlace[];
}

/**
 * Returns a failover position for each node in `sharing`. That argument maps a node to the followed replicas
 * that share a partition with it (as indexes into `followed`). A node is omitted unless all of those replicas
 * have reported a position for it. If they report different positions, the earliest one is used.
 */
export function placesOfOthers(
  followed: readonly ReportedPlaces[],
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
 * Merges two lists of positions, keeping the later position for each node. A position in `known` is kept even if no replica has
 * reported it since the watch resumed, because the client has already seen the changes up to that position.
 */
export function laterPlaces(known: readonly LogPlace[], reported: readonly LogPlace[]): readonly LogPlace[] {
  let later = known;
  for (const place of reported) {
    const at = later.findIndex(({ node }) => node === place.node);
    if (at < 0) later = later.concat(place);
    else if (isLater(place, later[at] as LogPlace)) later = later.with(at, place);
  }
  return later;
}

/** Returns the previously followed replicas that may have changes that the current ones still lack. */
export function stillAhead(ahead: readonly LogPlace[], others: readonly LogPlace[]): readonly LogPlace[] {
  if (ahead.length === 0) return ahead;
  return ahead.filter((left) => {
    const held = others.find(({ node }) => node === left.node);
    return held === undefined || isLater(left, held);
  });
}
