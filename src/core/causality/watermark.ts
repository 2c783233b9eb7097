/** A store's watermark is a durable upper bound on its hybrid clock. The clock restarts from it, so timestamps never repeat. */

export const watermarkEveryMs = 1_500;

const aheadOfWallMicros = 5_000_000;
/** A hybrid clock that is ahead of the wall clock advances by only one microsecond per write, so a small lead is enough. */
const aheadOfHybridMicros = 500_000;

/**
 * Returns the next watermark, which stays ahead of both clocks. Its lead over the hybrid clock is small, because that lead
 * accumulates with every restart. The watermark increases even if the wall clock moves back, because peers use it to detect a
 * rollback (membership/store-witness.ts).
 */
export function nextWatermark(storedMicros: number, wallMicros: number, hybridMicros: number): number {
  return Math.max(wallMicros + aheadOfWallMicros, hybridMicros + aheadOfHybridMicros, storedMicros + 1);
}
