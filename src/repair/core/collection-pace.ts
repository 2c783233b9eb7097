/**
 * Sets the pace of tombstone collection, which works in slices. Clients that create tombstones earn credit for it, so it keeps up with
 * them at any load. Without credit, it takes only a small share of the time while clients are active.
 */

/** Collection may read this many records for each new tombstone. It reads some of them more than once, and has to catch up after a pause. */
const creditPerTombstone = 4;
/** Credit doesn't pile up or last, so that a backlog can't slow down the clients that come after a burst of deletes. */
const creditMax = 4_096;
const creditMs = 2_000;
/** The fraction of the time that collection takes while clients are active. */
const busyShare = 1 / 32;
/** A slice that took very long was waiting for other nodes, and not using this one. */
const pauseMsMax = 8_000;

export class CollectionPace {
  #credit = 0;
  #created = 0;
  #earnedAtMs = 0;

  /** `created` counts all new tombstones so far. Call this at least once a second. */
  earn(created: number, nowMs: number): void {
    if (created > this.#created) this.#earnedAtMs = nowMs;
    const earned = this.#credit + creditPerTombstone * (created - this.#created);
    this.#credit = nowMs - this.#earnedAtMs > creditMs ? 0 : Math.min(creditMax, earned);
    this.#created = created;
  }

  /** Spends credit on a slice of `keys` records, and returns false if there isn't enough. */
  spend(keys: number): boolean {
    if (this.#credit < keys) return false;
    this.#credit -= keys;
    return true;
  }
}

/** Returns how long to pause after a slice without credit, during which clients were active. */
export function busyPauseMs(sliceMs: number): number {
  return Math.min(pauseMsMax, sliceMs / busyShare - sliceMs);
}
