/**
 * The periods in which a store's running time was stopped, as its peers have measured them with their monotonic clocks
 * (membership/core/downtime-witness.ts). They count toward the ages of linearizable values. A restarted replica therefore knows those
 * ages as well as its peers do, without asking about each value.
 *
 * Invariant: `since` never exceeds the time that has really passed uncounted, or a lock could expire early.
 */

/** Both fields are running times. A later process may resume below `nowMs`, but never below `storedMs`. */
export interface RunningReading {
  readonly storedMs: number;
  readonly nowMs: number;
}

/** `lostMs` passed uncounted somewhere between the running times `fromMs` and `untilMs`. */
type Downtime = readonly [fromMs: number, untilMs: number, lostMs: number];

/** Forgetting an old downtime only delays the expiry of the values that preceded it. */
const downtimesMax = 64;
/** The measurements of one downtime differ by the peers' latencies. */
const lostMsMin = 100;

export class Downtimes {
  #downtimes: readonly Downtime[];

  /** `stored` is an earlier `text`. */
  constructor(stored = '[]') {
    this.#downtimes = JSON.parse(stored) as Downtime[];
  }

  get text(): string {
    return JSON.stringify(this.#downtimes);
  }

  /** Takes a reading that a peer has advanced by the time that has passed since. Returns true if it revealed a downtime. */
  add(unstopped: RunningReading, runningMs: number): boolean {
    // Other peers may have reported some or all of the same downtime.
    const first = this.#downtimes.findIndex(([, untilMs]) => untilMs >= unstopped.storedMs);
    const known = first < 0 ? [] : this.#downtimes.slice(first);
    const lostMs = known.reduce((rest, [, , each]) => rest - each, unstopped.nowMs - runningMs - 1);
    if (lostMs < lostMsMin) return false;
    this.#downtimes = [...this.#downtimes, [unstopped.storedMs, runningMs, lostMs] as const].slice(
      -downtimesMax,
    );
    return true;
  }

  /** Returns the time that is known to have passed uncounted since a record arrived at this running time. */
  since(arrivedAtMs: number): number {
    let totalMs = 0;
    for (const [fromMs, , lostMs] of this.#downtimes) if (arrivedAtMs < fromMs) totalMs += lostMs;
    return totalMs;
  }
}
