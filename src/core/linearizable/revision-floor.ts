/**
 * Keeps revisions and fencing tokens increasing after a restore or a bucket deletion, both of which discard the history of
 * linearizable keys. The high bits of a revision are the leader's ballot (`stamp.ts`), and the cluster map sets a lower bound for
 * all ballots. Raising that bound in a new map therefore makes all future revisions greater than the old ones.
 *
 * A lost cluster may have issued revisions after its last backup, and there is no record of those. The bound therefore also
 * increases with the wall clock, at a faster rate than leaders normally use up ballots.
 */

import { roundMax, roundOf, stampOf, stampsPerRound } from '../cluster-map/stamp.ts';

/** The clock-based bound is the number of minutes since January 1, 2026. All releases must agree on it. */
const originMicros = Date.UTC(2026, 0, 1) * 1_000;
const microsPerBallot = 60_000_000;
/**
 * A safety margin that is added to the ballot of the last known revision. It covers any elections held since that revision, in case
 * the clock-based bound is too low.
 */
const ballotMargin = 1_024;
/** How many linearizable buckets a lost cluster may have deleted after its backup. Each deletion used up one margin. */
const deletionsMax = 16;
/**
 * The highest value allowed for the ballots' lower bound. The ballots above it stay available for elections. It leaves room for
 * the margins and for 2,000 deletions above `restorableRevisionMax`.
 */
const boundMax = Math.floor((roundMax * 31) / 32);
const clockBoundMax = Math.floor(roundMax * 0.75);

/**
 * Returns a lower bound for new revisions. While the cluster map has this `roundsFrom`, leaders issue only
 * higher revisions.
 */
export function revisionFloor(roundsFrom: number | undefined): number {
  return roundsFrom ? stampOf(roundsFrom + 1, 0) : 0;
}

/** Returns true if `revision` is a result of `revisionFloor`. Writes never use the first version number of a ballot. */
export function isRevisionFloor(revision: number): boolean {
  return revision % stampsPerRound === 0;
}

/**
 * Returns a lower bound for new ballots. The bound exceeds the ballot of `revision`, and any later ballot that is likely to have
 * been used.
 */
export function ballotBound(revision: number, nowMicros: number): number {
  const byClock = Math.min(clockBoundMax, Math.floor((nowMicros - originMicros) / microsPerBallot));
  return Math.min(boundMax, Math.max(byClock, roundOf(revision) + ballotMargin));
}

/** Returns the bound for a cluster that continues another one, whose backup contains `revision`. */
export function restoredBallotBound(revision: number, nowMicros: number): number {
  return ballotBound(revision, nowMicros) + deletionsMax * ballotMargin;
}

/** The highest revision that a cluster can continue from. */
export const restorableRevisionMax: number = revisionFloor(Math.floor((roundMax * 15) / 16)) - 1;
