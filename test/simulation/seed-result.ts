import type { ExemptionCounts } from '../checkers/exemptions.ts';
import type { RunHistory, Violation } from '../checkers/history.ts';
import type { WatchCounts } from '../checkers/watch-tells-in-time.ts';

/** The result of one run. It contains no real times, so the same plan gives an equal result on every machine. */
export interface SeedResult {
  readonly seed: number;
  /** A hash of all events. Runs with the same hash did the same things in the same order. */
  readonly hash: string;
  readonly violations: readonly Violation[];
  readonly counts: RunCounts;
  /** The features that a seed of the profile `combinations` turned on, and the limits that it reached. */
  readonly coverage?: readonly string[];
  /** The virtual time from the first event to the last. */
  readonly virtualMs: number;
  /** The input of the checkers. */
  readonly history: RunHistory;
  /** The stack trace of an uncaught exception in a node or the simulator, which also fails the run. */
  readonly crash?: string;
}

export interface RunCounts {
  /** Client read and write attempts, excluding the final reads. */
  readonly operations: number;
  /** Acknowledged writes. */
  readonly acknowledged: number;
  /** Writes with an unknown outcome. */
  readonly unknown: number;
  /** Writes that were reported as not applied. */
  readonly notApplied: number;
  /** Successful reads. */
  readonly reads: number;
  readonly failedReads: number;
  /** Faults that started before the heal. */
  readonly faults: number;
  readonly events: number;
  readonly restarts: number;
  /** Hints that were replayed to their target. */
  readonly hintsDelivered: number;
  /** Anti-entropy exchanges that ended with both replicas in sync. */
  readonly comparisons: number;
  /** Keys that anti-entropy repaired. */
  readonly keysRepaired: number;
  /** Dead records that a replica garbage-collected. */
  readonly collected: number;
  /** Keys whose vector clock was compacted on some replica. */
  readonly keysClosed: number;
  readonly journal?: JournalCounts;
  readonly locks?: LockCounts | undefined;
  readonly watches?: WatchCounts | undefined;
  readonly exemptions?: ExemptionCounts;
}

export interface LockCounts {
  acquired: number;
  /** Acquisitions that followed a wait in the queue. */
  queued: number;
  /** Waiters that gave up or ignored their turn. */
  abandoned: number;
  /** Pairs of waiters whose order was checked. */
  orderedPairs: number;
}

export interface JournalCounts {
  /** Transactions that committed in one round. */
  commits: number;
  /** Keys that were both in an entry and locked by two-phase commit. */
  keysOnBothPaths: number;
  /** Entries that a leader recovered, by outcome. */
  redone: number;
  dropped: number;
}

export function hasFailed(result: Pick<SeedResult, 'violations' | 'crash'>): boolean {
  return result.violations.length > 0 || result.crash !== undefined;
}
