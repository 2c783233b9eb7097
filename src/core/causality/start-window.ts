/**
 * Keeps an abandoned write attempt from replacing the writes that follow it (ADR 33). A client gives each attempt a start deadline on
 * the hybrid clock, and a resend names the deadline of the attempt that it replaces. Neither of these rules needs a correct clock:
 *
 * - An attempt's timestamp is at most its deadline (`decideWrite`), and the resend's timestamp is above that deadline.
 * - A resend raises the *fence* to that deadline, and every frame between nodes carries the fence. A thawed node therefore learns
 *   that the attempt was abandoned before it learns of anything that followed from the resend.
 */

import type { HybridClock } from './clocks.ts';

/** See `WriteOptions` in types.proto. */
export interface StartWindow {
  readonly startByMicros?: number | undefined;
  readonly startAfterMicros?: number | undefined;
}

/** Nodes disagree this much about the cluster's time. All buckets share the clock, so a client must not move it any further. */
const earlyMicrosMax = 250_000;

/** Fences off the attempt that a resend replaces. Returns false if its deadline hasn't passed yet. */
export function fenceEarlierAttempt(clock: HybridClock, { startAfterMicros }: StartWindow): boolean {
  if (startAfterMicros === undefined) return true;
  if (startAfterMicros > clock.last && !clock.observe(startAfterMicros, earlyMicrosMax)) return false;
  clock.raiseFence(startAfterMicros);
  return true;
}

export function isLate(clock: HybridClock, { startByMicros }: StartWindow): boolean {
  return startByMicros !== undefined && Math.max(clock.now, clock.fence) >= startByMicros;
}

export interface MemberClock {
  /** How far the member's wall clock is ahead of this node's. */
  readonly offsetMicros: number | undefined;
  /** True if the member's hybrid clock is too far ahead to adopt. It stays ahead after its wall clock is corrected. */
  readonly isFarAhead: boolean;
}

/** Returns the time that clients may base start deadlines on, or `undefined` if some member wouldn't honor those deadlines. */
export function offeredMicros(
  { now, fence, isFarAhead }: HybridClock,
  others: readonly MemberClock[],
  skewMicrosMax: number,
): number | undefined {
  const honorsDeadlines = (member: MemberClock): boolean =>
    !member.isFarAhead && Math.abs(member.offsetMicros ?? 0) <= skewMicrosMax;
  return fence <= now && !isFarAhead && others.every(honorsDeadlines) ? now : undefined;
}
