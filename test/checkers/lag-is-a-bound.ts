/**
 * A node that reports a lag of 12 seconds behind a region holds every write to its keys that a majority of that region's replicas
 * held 12 seconds ago. A write's acknowledgment proves that the majority held it. A write at a global quorum has a majority in some
 * region, so the largest lag covers it.
 *
 * Not checked: writes that the losses may have taken from that majority, and a record that became corrupt on the reporting node.
 */

import { attemptText, violationOf } from './attempt-text.ts';
import { mayBeCollected } from './collected.ts';
import { copiesOf, lossesOfReplicas } from './copies-left.ts';
import {
  type DotName,
  type KeyHistory,
  type ReplicaState,
  type RunHistory,
  seenCovers,
  type Violation,
} from './history.ts';
import type { DoneWrite } from './known-versions.ts';
import { isOnMajority } from './regional-quorums.ts';

export interface LagReport {
  readonly node: string;
  /** The lag behind each region. It is infinite if nothing is proven. */
  readonly lagsMs: ReadonlyMap<string, number>;
  readonly askedMs: number;
  readonly answeredMs: number;
}

/** A key at one moment of the run. `replicas` holds the states at that moment. */
export type KeyNow = Omit<KeyHistory, 'attempts' | 'witnessed'> & { readonly writes: readonly DoneWrite[] };

/** Monotonic clocks drift by up to 500 ppm, and have a resolution of a millisecond. */
const driftFactor = 1.001;
const roundingMs = 2;

export function lagIsABound(
  key: KeyNow,
  run: Pick<RunHistory, 'memoryLosses'>,
  { node, lagsMs, askedMs, answeredMs }: LagReport,
): readonly Violation[] {
  const state = key.replicas.find((replica) => replica.node === node);
  if (state === undefined || lagsMs.size === 0) return [];
  const losses = lossesOfReplicas(key, run);
  const own = losses.filter((loss) => loss.node === node);
  if (own.some(({ lost, atMs }) => lost === 'records' || atMs >= askedMs)) return [];
  return key.writes.flatMap((write) => {
    if (!isMissing(key, state, write.outcome.dot, answeredMs)) return [];
    const stored = { attempt: write, copies: copiesOf(key, write) };
    const isOlder = (lagMs: number): boolean => write.returnedMs < askedMs - lagMs * driftFactor - roundingMs;
    const [from, lagMs] =
      [...lagsMs].find(
        ([region, ms]) =>
          isOlder(ms) && isOnMajority(key, losses, stored, answeredMs, (replicas) => replicas[region]),
      ) ?? (['every region', Math.max(...lagsMs.values())] as const);
    const isCovered =
      lagsMs.has(from) ||
      (isOlder(lagMs) &&
        isOnMajority(key, losses, stored, answeredMs, (replicas) => Object.values(replicas).flat()));
    if (!isCovered) return [];
    const message = `${node} reported a lag of ${Math.round(lagMs)} ms behind ${from}, but lacks ${attemptText(write)}`;
    return [violationOf('lag-is-a-bound', key, [write], answeredMs, message)];
  });
}

/** Returns true if the replica's record is intact and doesn't cover the dot, and tombstone collection can't explain that. */
export function isMissing(
  key: Pick<KeyHistory, 'mortal'>,
  { record, clock, versions }: ReplicaState,
  dot: DotName | undefined,
  atMs: number,
): boolean {
  if (dot === undefined || record === 'corrupt') return false;
  return (
    !seenCovers({ clock, dots: versions.map((version) => version.dot) }, dot) &&
    !mayBeCollected(key, dot, atMs)
  );
}
