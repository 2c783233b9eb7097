/**
 * Keeps revisions and fencing tokens increasing when the history of linearizable keys is cut off: by a restore, or by the
 * deletion of a bucket. The high bits of a revision are the leader's ballot (`stamp.ts`), and the cluster map sets a lower bound
 * for all ballots, so one new map moves every later revision past the old ones.
 *
 * A lost cluster may have issued revisions after its last backup, and nothing records them. The bound therefore also follows the
 * wall clock, which advances faster than leaders change.
 */

import { roundMax, roundOf, stampOf, stampsPerRound } from './stamp.ts';

/**
 * The clock-based bound is the number of minutes since January 1, 2026. All releases must agree on it. Release 0.2.0 rejects
 * contexts with ballots above 2^22, which this rate does not reach until the end of 2033.
 */
const originMicros = Date.UTC(2026, 0, 1) * 1_000;
const microsPerBallot = 60_000_000;
/** The number of leader changes to allow for when the clock-based bound is too low. */
const ballotMargin = 1_024;
/** The ballots above this limit are reserved for leaders, so that no clock and no request can use them up. */
const boundMax = Math.floor(roundMax * 0.875);
const clockBoundMax = Math.floor(roundMax * 0.75);

/** Every revision that leaders issue under this map is greater than the result. */
export function revisionFloor(roundsFrom: number | undefined): number {
  return roundsFrom ? stampOf(roundsFrom + 1, 0) : 0;
}

/** Returns true if a revision comes from `revisionFloor`. A write never gets the first number of a ballot's range. */
export function isRevisionFloor(revision: number): boolean {
  return revision % stampsPerRound === 0;
}

/** Returns a lower bound for ballots that is past `revision` and all revisions that are likely to have followed it. */
export function ballotBound(revision: number, nowMicros: number): number {
  const byClock = Math.min(clockBoundMax, Math.floor((nowMicros - originMicros) / microsPerBallot));
  return Math.min(boundMax, Math.max(byClock, roundOf(revision) + ballotMargin));
}

/** No restore advances revisions past this one. A backup with a greater revision is still restored. */
export const restorableRevisionMax: number = revisionFloor(boundMax) - 1;
