/** What a store remembers about its exchanges with other replicas. `repair/core/peer-exchanges.ts` describes their stages. */

import type { StoreProcess } from '../../core/store-process.ts';

/** A successful exchange. */
export interface EndedExchange {
  /**
   * A timestamp taken just before the exchange read its first hash. All records that arrived earlier were already on disk when that
   * hash was read.
   */
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  /** The peer process that served the whole exchange. */
  readonly process: StoreProcess;
  /** The peer's durable watermark at the end of the exchange. The peer flushed all the compared data before persisting it. */
  readonly peerMark: number;
}

/** An exchange that is waiting out the grace period. */
export interface MaturingExchange extends EndedExchange {
  /**
   * The watermark that this store recorded half a grace period after the exchange ended, or 0 if it hasn't recorded one yet. Once
   * tombstone collection relies on the exchange, hints that predate this watermark are rejected. `ownMarkAtMs` is when the
   * watermark was recorded.
   */
  readonly ownMark: number;
  readonly ownMarkAtMs: number;
}

/** An exchange that tombstone collection relies on. */
export interface ReliedExchange extends MaturingExchange {
  readonly reliedAtMs: number;
}

/** The retained exchanges with one peer for one owner class. This structure is persisted. */
export interface PeerExchanges {
  /** Oldest first. */
  readonly maturing: readonly MaturingExchange[];
  /**
   * The exchanges that tombstone collection relies on, oldest first. The newest one determines which records are collectable, and
   * the newest settled one determines which are deletable.
   */
  readonly relied: readonly ReliedExchange[];
}

/** The maximum length of the `maturing` and `relied` lists. Given the minimum spacing, this covers more than 1.5 grace periods. */
export const exchangesKeptMax = 64;

/** The minimum watermark that a store must have. See `repair/core/store-fence.ts`. */
export interface Fence {
  /** The process that reported the watermark. */
  readonly process: StoreProcess;
  readonly mark: number;
}
