/** Exponential backoff with full jitter. */

const FIRST_MS = 25;
const LONGEST_MS = 1000;

/**
 * Returns the delay in milliseconds after an attempt (numbered from 1), which is at least `atLeastMs`. `random` is between 0 and 1.
 */
export function backoffMs(attempt: number, random: number, atLeastMs = 0): number {
  return Math.max(atLeastMs, raceBackoffMs(attempt, random, FIRST_MS));
}

/**
 * Returns the delay in milliseconds after `races` lost races. Writers conflict when their read-modify-write cycles overlap, so the
 * backoff window starts at `roundMs`, the duration of one cycle.
 */
export function raceBackoffMs(races: number, random: number, roundMs: number): number {
  return random * Math.min(LONGEST_MS, roundMs * 2 ** (races - 1));
}
