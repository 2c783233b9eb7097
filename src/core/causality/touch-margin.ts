/**
 * A touch needs time to reach a quorum. If the old expiry passed first, a reader could find the value absent, and the value would then
 * come back. An expiry is therefore final shortly before it passes (ADR 37).
 */

const marginMicrosMax = 1_000_000;

/** Returns true if less than a second is left, or less than a quarter of a shorter TTL. */
export function isAboutToExpire(
  { setAt, expiresAt }: { readonly setAt: number; readonly expiresAt: number | undefined },
  nowMicros: number,
): boolean {
  if (expiresAt === undefined) return false;
  return expiresAt - nowMicros < Math.min(marginMicrosMax, (expiresAt - setAt) / 4);
}
