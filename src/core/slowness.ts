/** The rules that tell a slow disk or node from one that had a brief hiccup. */

import type { NodeId } from './identity.ts';

export type SlowCause = 'disk' | 'unresponsive';

/** The state of a store's write queue. */
export interface DiskLoad {
  /** See `diskDelayMs`. */
  readonly delayMs: number;
  /** The age of the oldest write that isn't on disk yet, or 0 if there is none. */
  readonly pendingMs: number;
  /** True if the queue is full. Callers must then reject new writes. */
  readonly isBacklogged: boolean;
}

/** What requests know about slow nodes. See `SlowNodes`. */
export interface Slowness {
  penaltyMs(node: NodeId): number;
  isStalled(node: NodeId): boolean;
  watch(node: NodeId, onStalled: () => void): () => void;
}

/** A disk is slow if its commits take this long. CockroachDB uses the same limit for its log. */
export const slowDiskMs = 100;
/** A peer is stalled if it leaves a probe unanswered for this long. */
export const stalledPeerMs = 250;
/** A disk or a peer is hung after this long. Only then is it worth a costly step, such as moving a watch. */
export const hungMs = 2_000;
/** A node works around its own disk only if another replica is this many times faster. */
export const slowerFactor = 4;

const hungCommitMs = 250;
const reportAfterMs = 5_000;
const recoveredAfterMs = 1_500;

/**
 * Estimates how long a commit takes, from the last two fsyncs and the running commit. It takes the median, so that one slow commit
 * doesn't count unless that commit appears to hang.
 */
export function diskDelayMs(previousMs: number, lastMs: number, runningMs: number): number {
  if (runningMs >= hungCommitMs) return runningMs;
  return Math.max(Math.min(previousMs, lastMs), Math.min(Math.max(previousMs, lastMs), runningMs));
}

/** Tracks one node's slowness for the operator, who should hear only about slowness that lasts. */
export class SlowPeriod {
  #sinceMs = 0;
  #lastMs = Number.NEGATIVE_INFINITY;
  #reported: SlowCause | undefined;

  get cause(): SlowCause | undefined {
    return this.#reported;
  }

  /** Returns true if the last slow sample is too old to matter. */
  isOver(nowMs: number): boolean {
    return nowMs - this.#lastMs > recoveredAfterMs;
  }

  /** Takes a sample, and returns true if `cause` has changed. */
  observe(cause: SlowCause | undefined, nowMs: number): boolean {
    const before = this.#reported;
    if (this.isOver(nowMs)) {
      this.#sinceMs = nowMs;
      this.#reported = undefined;
    }
    if (cause !== undefined) {
      this.#lastMs = nowMs;
      if (nowMs - this.#sinceMs >= reportAfterMs) this.#reported = cause;
    }
    return this.#reported !== before;
  }
}
