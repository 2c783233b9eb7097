import { expect, test } from 'vitest';
import { roundMax, stampOf } from '../cluster-map/stamp.ts';
import { ballotBound, restorableRevisionMax, restoredBallotBound, revisionFloor } from './revision-floor.ts';

const microsOf = (date: string): number => Date.parse(date) * 1_000;

test('a later restore of the same backup starts above an earlier one', () => {
  const first = ballotBound(stampOf(3, 9), microsOf('2027-01-01T10:00:00Z'));
  expect(ballotBound(stampOf(3, 9), microsOf('2027-01-01T11:00:00Z'))).toBe(first + 60);
});

test('the bound exceeds the known revision by a margin, even if the clock is behind', () => {
  expect(revisionFloor(ballotBound(stampOf(7, 9), 0))).toBeGreaterThan(stampOf(1_007, 9));
});

test('neither a wrong clock nor the greatest revision uses up the ballots', () => {
  const bound = restoredBallotBound(restorableRevisionMax, microsOf('2200-01-01'));
  expect(revisionFloor(bound)).toBeGreaterThan(restorableRevisionMax);
  expect(roundMax - bound).toBeGreaterThan(4_000_000);
});

test('a cluster at the highest bound of release 0.8.0 can be restored', () => {
  const revision = revisionFloor(Math.floor(roundMax * 0.875) + 1_000);
  expect(revision).toBeLessThan(restorableRevisionMax);
  expect(revisionFloor(restoredBallotBound(revision, 0))).toBeGreaterThan(revision);
});
