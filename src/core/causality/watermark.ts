/** A store's watermark is a durable upper bound of its hybrid clock. After a restart the clock resumes from it, so no time repeats. */

export const watermarkEveryMs = 1_500;

const aheadOfWallMicros = 5_000_000;
/** A hybrid clock that is ahead of the wall clock advances by only one microsecond per write, so a small lead is enough. */
const aheadOfHybridMicros = 500_000;

/**
 * The watermark leads the wall clock, which the hybrid clock follows. A large lead over the hybrid clock would accumulate with every
 * restart. It increases even if the wall clock moves back, because peers use it to detect a rollback (membership/store-witness.ts).
 */
export function nextWatermark(storedMicros: number, wallMicros: number, hybridMicros: number): number {
  return Math.max(wallMicros + aheadOfWallMicros, hybridMicros + aheadOfHybridMicros, storedMicros + 1);
}
