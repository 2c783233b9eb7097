/**
 * When to give up a request. The server answers a little before the client's deadline. Otherwise the client's gRPC library would
 * produce its own DEADLINE_EXCEEDED, without the server's ErrorDetail.
 */

export interface DeadlineOptions {
  /** The time for calls without a deadline. */
  readonly requestMs: number;
  /** Longer deadlines are cut to this. */
  readonly requestMsMax: number;
  /** The minimum time reserved for the way back. Long deadlines reserve more (5 %), and none reserves more than half. */
  readonly deadlineMarginMs: number;
}

/** The margin for a deadline that is `leftMs` away. */
export function marginMs(leftMs: number, options: DeadlineOptions): number {
  return Math.min(Math.max(options.deadlineMarginMs, leftMs * 0.05), leftMs / 2);
}

/**
 * How long the server may work on a request whose client waits for another `leftMs` (`Infinity`: no deadline). May be negative.
 */
export function workMs(leftMs: number, options: DeadlineOptions): number {
  if (leftMs === Number.POSITIVE_INFINITY) return options.requestMs - marginMs(options.requestMs, options);
  const left = Math.min(leftMs, options.requestMsMax);
  return left <= 0 ? left : left - marginMs(left, options);
}
