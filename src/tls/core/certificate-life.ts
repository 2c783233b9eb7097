/** A certificate's validity period, in Unix milliseconds. */
export interface Life {
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
}

const dayMs = 24 * 60 * 60 * 1000;
/** How long before expiry to warn. This leaves an operator enough time to renew the certificate. */
const warningMs = 14 * dayMs;
/** Short-lived certificates are usually renewed with a third of their lifetime left, so warn only when a fifth is left. */
const warningShare = 1 / 5;

/**
 * Returns the number of days until the certificate expires. The result is negative if it has already expired.
 */
export function daysLeft({ notAfterMs }: Life, nowMs: number): number {
  return (notAfterMs - nowMs) / dayMs;
}

export function isValidAt({ notBeforeMs, notAfterMs }: Life, nowMs: number): boolean {
  return notBeforeMs <= nowMs && nowMs <= notAfterMs;
}

/** Returns true if the certificate should have been renewed by now. */
export function isOverdue({ notBeforeMs, notAfterMs }: Life, nowMs: number): boolean {
  return notAfterMs - nowMs < Math.min(warningMs, (notAfterMs - notBeforeMs) * warningShare);
}
