/**
 * Decides when tombstone collection scans a partition's index. The index is ordered by key, so the schedule remembers when each
 * partition's first entry is due. All times are in running time. The schedule only delays collection, so safety doesn't depend on it.
 *
 * Under a steady load, every large partition always has an entry that is due. Its scans are therefore spaced out until about an
 * eighth of the entries are due, which keeps the number of reads proportional to the number of records collected.
 */

/** A partition with at most this many entries is scanned as soon as an entry changes or is due. */
const smallEntries = 16;
const scansPerLifetime = 8;
/** A partition is scanned again once this fraction of its entries has changed, which keeps the counts accurate. */
const changedShare = 1 / 4;

/** Summarizes the entries that one scan left in a partition's index, and the changes since then. */
export class CollectionSchedule {
  readonly #scannedAtMs: number;
  readonly #graceMs: number;
  #entries = 0;
  #changes = 0;
  #firstDueMs = Number.POSITIVE_INFINITY;
  /** How many entries become due per millisecond, assuming that they arrived at a steady rate. */
  #duePerMs = 0;

  constructor(scannedAtMs: number, graceMs: number) {
    this.#scannedAtMs = scannedAtMs;
    this.#graceMs = graceMs;
  }

  get entries(): number {
    return this.#entries;
  }

  /** Adds an entry that needs no attention before `dueMs`. */
  keep(arrivedAtMs: number, dueMs: number): void {
    this.#entries++;
    this.#firstDueMs = Math.min(this.#firstDueMs, dueMs);
    this.#duePerMs += 1 / Math.max(this.#graceMs, dueMs - arrivedAtMs);
  }

  changed(count: number, nowMs: number): void {
    this.#changes += count;
    this.#firstDueMs = Math.min(this.#firstDueMs, nowMs + this.#graceMs);
  }

  isDue(nowMs: number): boolean {
    if (this.#entries <= smallEntries) return this.#changes > 0 || nowMs >= this.#firstDueMs;
    if (this.#changes >= this.#entries * changedShare) return true;
    const pauseMs = Math.min(this.#graceMs, this.#entries / scansPerLifetime / this.#duePerMs);
    return nowMs >= Math.max(this.#firstDueMs, this.#scannedAtMs + pauseMs);
  }
}
