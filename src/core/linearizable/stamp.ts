/**
 * Ballots (`round`) and version numbers (`stamp`). A process wins a ballot to lead a partition, and gives each record that it
 * writes the ballot's next version number. Version numbers are unique within a partition, and a higher ballot produces only higher
 * numbers.
 *
 * Version numbers are stored and sent to peers, so these constants must not change.
 */

import { assert } from '../assert.ts';

export const stampsPerRound: number = 2 ** 26;

/** The highest ballot. It keeps version numbers within the 52 bits that a context can hold. */
export const roundMax: number = 2 ** 26 - 1;

export function stampOf(round: number, counter: number): number {
  assert(round <= roundMax && counter < stampsPerRound, 'the ballot and counter are in range');
  return round * stampsPerRound + counter;
}

/** Returns the ballot in which a record was written, or 0 for a key without a record. */
export function roundOf(stamp: number): number {
  return Math.floor(stamp / stampsPerRound);
}
