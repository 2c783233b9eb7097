/**
 * The attempts that this node coordinates. A leader *pushes* an attempt whose lock keeps a request waiting, as in CockroachDB. The
 * response tells the leader that the coordinator is alive, and the push lets the coordinator break a deadlock.
 */

import type { Failure, StartGate } from '../core/failure.ts';
import { RenewedMap } from '../core/renewed-map.ts';
import type { Clock } from '../env/env.ts';

/** A lock or a read that hasn't returned yet. */
export interface PendingStep {
  /** Asks the key's leader whether the step is waiting for an older transaction. It never rejects. */
  readonly isBehindOlder: () => Promise<boolean>;
  isAsking: boolean;
}

const gaveUp: Failure = { kind: 'expired', outcome: 'not-applied' };

/** As a gate, it keeps an attempt's locks and reads from being resent once they are no longer needed. */
export class RunningAttempt implements StartGate {
  readonly pending: Set<PendingStep> = new Set();
  /** The monotonic time after which the attempt couldn't commit even if it got its locks. */
  readonly waitsUntilMs: number;
  /** True if a key took longer than its distance explains. It is set only between regions. */
  wasBlocked = false;
  readonly #clock: Clock;
  readonly #yielded = Promise.withResolvers<'yielded'>();
  #isOver = false;

  constructor(waitsUntilMs: number, clock: Clock) {
    this.waitsUntilMs = waitsUntilMs;
    this.#clock = clock;
  }

  /** Resolves if the attempt should release its locks, unless it has got all of them by then. */
  get yielded(): Promise<'yielded'> {
    return this.#yielded.promise;
  }

  /** The youngest transaction in a deadlock both blocks an older one and waits for an older one, so only such an attempt yields. */
  yieldIfBlocked(): void {
    for (const step of this.pending) {
      if (step.isAsking) continue;
      step.isAsking = true;
      void step.isBehindOlder().then((isBehind) => {
        step.isAsking = false;
        if (isBehind && this.pending.has(step)) this.#yielded.resolve('yielded');
      });
    }
  }

  end(): void {
    this.#isOver = true;
  }

  obstacle(): Failure | undefined {
    return this.#isOver ? gaveUp : undefined;
  }

  abandon(): boolean {
    return false;
  }

  /** The gate of a lock, which also closes when it is too late to commit. */
  readonly lockGate: StartGate = {
    obstacle: () => (this.#clock.monotonicMs() >= this.waitsUntilMs ? gaveUp : this.obstacle()),
    abandon: () => false,
  };
}

export class RunningAttempts {
  readonly #attempts = new RenewedMap<number, RunningAttempt>();
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  begin(id: number, waitsUntilMs: number): RunningAttempt {
    const attempt = new RunningAttempt(waitsUntilMs, this.#clock);
    this.#attempts.set(id, attempt);
    return attempt;
  }

  end(id: number): void {
    this.#attempts.get(id)?.end();
    this.#attempts.delete(id);
  }

  /** Returns true if the attempt is still running. */
  push(id: number, asksToYield: boolean): boolean {
    const attempt = this.#attempts.get(id);
    if (asksToYield) attempt?.yieldIfBlocked();
    return attempt !== undefined;
  }
}
