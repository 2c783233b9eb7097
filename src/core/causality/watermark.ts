/**
 * A store's watermark is a durable upper bound on its hybrid clock. It keeps that clock from following the wall clock into the past.
 * A node passes the cluster's time as its wall clock, so a clock that the majority overrules doesn't move the watermark.
 */

export const watermarkEveryMs = 1_500;

const aheadOfWallMicros = 5_000_000;
/**
 * How far the watermark stays ahead of the hybrid clock. A small margin is enough: while the hybrid clock is ahead of the wall
 * clock, each write advances it by only 1 µs.
 */
const aheadOfHybridMicros = 500_000;
const roundingMicros = 1_000;
/** Leaves room for the names of change logs, which count up from the watermark (watch/build-watch.ts). */
const loneStepMicros = 100;

/**
 * Returns the next watermark, which is ahead of both the wall clock and the hybrid clock. The margin over the hybrid clock is
 * small, because each restart moves the hybrid clock forward by that margin. The watermark increases even if the wall clock moves
 * back, because peers would interpret a lower watermark as a rollback (membership/store-witness.ts).
 */
export function nextWatermark(storedMicros: number, wallMicros: number, hybridMicros: number): number {
  return Math.max(wallMicros + aheadOfWallMicros, hybridMicros + aheadOfHybridMicros, storedMicros + 1);
}

/**
 * Returns the next watermark of a node that has heard no other machine. Its clock may be wrong, and a watermark never goes back, so this
 * one follows only the timestamps that the node has issued. A store's first watermark must still exceed those of its predecessors.
 */
export function nextLoneWatermark(storedMicros: number, wallMicros: number, hybridMicros: number): number {
  if (storedMicros === 0) return nextWatermark(storedMicros, wallMicros, hybridMicros);
  return nextWatermark(storedMicros + loneStepMicros, Math.min(wallMicros, hybridMicros), hybridMicros);
}

/**
 * Returns the time from which the hybrid clock continues after a restart. The watermark's usual lead is only a margin, so the clock
 * resumes from the watermark only if the wall clock has fallen further behind it.
 */
export function resumedMicros(storedMicros: number, wallMicros: number): number {
  return storedMicros - wallMicros > aheadOfWallMicros + roundingMicros ? storedMicros : 0;
}
