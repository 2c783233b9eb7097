/** Exponential backoff with full jitter. */

const FIRST_MS = 25;
const LONGEST_MS = 1000;

/**
 * Returns how many milliseconds to wait after a failed attempt. The delay is at least `atLeastMs`. Attempts are numbered from 1,
 * and `random` is between 0 and 1.
 */
export function backoffMs(attempt: number, random: number, atLeastMs = 0): number {
  return Math.max(atLeastMs, raceBackoffMs(attempt, random, FIRST_MS));
}

/**
 * Returns how many milliseconds to wait before retrying an update that has lost a race `races` times. Writers conflict when their
 * read-modify-write cycles overlap, so the backoff window starts at `roundMs`, the duration of one cycle.
 */
export function raceBackoffMs(races: number, random: number, roundMs: number): number {
  return random * Math.min(LONGEST_MS, roundMs * 2 ** (races - 1));
}
