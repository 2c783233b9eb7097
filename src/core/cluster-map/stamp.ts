/**
 * Ballots (`round`) and version numbers (`stamp`). A process leads a partition by winning a ballot. Each ballot has its own range
 * of version numbers, and the leader assigns the next one to each record that it writes. Version numbers are unique within a
 * partition, and a higher ballot has a higher range.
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

/**
 * Returns where a partition's counter starts in each ballot, which is in the first quarter of the range. If all partitions started at
 * zero, unrelated keys would often have equal revisions, and a fencing token would pass a check of the wrong key. Fibonacci hashing
 * (Knuth, volume 3, section 6.4) spaces the partitions evenly.
 */
export function firstCounterOf({
  ownerClass,
  partition,
}: {
  readonly ownerClass: number;
  readonly partition: number;
}): number {
  return Math.imul((ownerClass << 16) + partition, 0x9e3779b9) >>> 8;
}
