/**
 * Server-side deadlines. The server responds shortly before the client's deadline. Otherwise the client's gRPC library would report
 * its own DEADLINE_EXCEEDED, without the server's ErrorDetail.
 */

export interface DeadlineOptions {
  /** The timeout for calls without a deadline. */
  readonly requestMs: number;
  /** The cap on client deadlines. */
  readonly requestMsMax: number;
  /**
   * The minimum time reserved for delivering the response. The actual margin is this value or 5% of the timeout, whichever is
   * greater, but never more than half of the timeout.
   */
  readonly deadlineMarginMs: number;
}

export function marginMs(leftMs: number, options: DeadlineOptions): number {
  return Math.min(Math.max(options.deadlineMarginMs, leftMs * 0.05), leftMs / 2);
}

/** Returns the server's time budget, which may be negative. `leftMs` is the time until the client's deadline, or `Infinity`. */
export function workMs(leftMs: number, options: DeadlineOptions): number {
  if (leftMs === Number.POSITIVE_INFINITY) return options.requestMs - marginMs(options.requestMs, options);
  const left = Math.min(leftMs, options.requestMsMax);
  return left <= 0 ? left : left - marginMs(left, options);
}
