/**
 * The classes of background work, from highest to lowest priority: `urgent` (hint replay and read repair), `comparison`
 * (anti-entropy), `scan` (client scans) and `rebuild` (rebuilding Merkle trees from disk).
 */
export type BackgroundClass = 'urgent' | 'comparison' | 'scan' | 'rebuild';

/** All classes, highest priority first. */
export const backgroundClasses: readonly BackgroundClass[] = ['urgent', 'comparison', 'scan', 'rebuild'];

/** Limits the rate of background work, which takes tokens before each step. See background-governor.ts. */
export interface Throttle {
  /**
   * Resolves when the caller may read, send or write this many keys and bytes. Serves callers in order and never rejects. Even a
   * request for more than one second's worth of tokens is granted, but it delays later callers. Once the throttle is stopped, the
   * promise resolves immediately so that background loops can exit.
   */
  take(keys: number, bytes: number): Promise<void>;
}

/** A throttle with no limit. */
export const unthrottled: Throttle = { take: () => Promise.resolve() };
