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

/** Fences off the attempt that a resend replaces. Returns false if its deadline is too far ahead to adopt. */
export function fenceEarlierAttempt(clock: HybridClock, { startAfterMicros }: StartWindow): boolean {
  if (startAfterMicros === undefined) return true;
  if (startAfterMicros > clock.last && !clock.observe(startAfterMicros)) return false;
  clock.raiseFence(startAfterMicros);
  return true;
}

export function isLate(clock: HybridClock, { startByMicros }: StartWindow): boolean {
  return startByMicros !== undefined && Math.max(clock.now, clock.fence) >= startByMicros;
}

export interface MemberClock {
  /** The release that the member ran when it was last connected, if it ever was. */
  readonly softwareVersion: string | undefined;
  readonly offsetMicros: number | undefined;
}

/** Returns the time that clients may base start deadlines on, or `undefined` if some member wouldn't honor those deadlines. */
export function offeredMicros(
  { now, fence }: HybridClock,
  others: readonly MemberClock[],
  skewMicrosMax: number,
): number | undefined {
  const honorsDeadlines = ({ softwareVersion, offsetMicros = 0 }: MemberClock): boolean =>
    softwareVersion !== undefined &&
    !/^0\.[0-3]\./.test(softwareVersion) &&
    Math.abs(offsetMicros) <= skewMicrosMax;
  return fence <= now && others.every(honorsDeadlines) ? now : undefined;
}
