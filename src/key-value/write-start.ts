/** Keeps a write from starting after its caller has stopped waiting for it. */

import type { HybridClock } from '../core/causality/clocks.ts';
import { fenceEarlierAttempt, isLate, type StartWindow } from '../core/causality/start-window.ts';
import { type Failure, OperationError, type StartGate } from '../core/failure.ts';
import type { Call } from '../grpc-server/service.ts';

export interface WriteStartDependencies {
  readonly hybridClock: HybridClock;
  /** Returns the earliest monotonic time at which the request that is being read could have arrived. */
  readonly arrivedMs: () => number;
}

interface Arrival {
  readonly deadlineMs: number;
  /** Undefined if the write doesn't come directly from a client. */
  readonly call?: Pick<Call, 'cancelled'> | undefined;
}

const unbounded: StartWindow = {};

export class WriteStart implements StartGate {
  readonly #clock: HybridClock;
  readonly #call: Arrival['call'];
  readonly #window: StartWindow;

  /** Throws OperationError if the write is already late. `readMs` is the monotonic time at which the node read the request. */
  constructor(
    { hybridClock, arrivedMs }: WriteStartDependencies,
    { call, deadlineMs }: Arrival,
    readMs: number,
    window: StartWindow = unbounded,
  ) {
    this.#clock = hybridClock;
    this.#call = call;
    this.#window = window;
    // A timeout is relative, so it doesn't show how long the request sat in a socket while this process was paused.
    const mayHaveTimedOut =
      call !== undefined && window.startByMicros === undefined && readMs - arrivedMs() >= deadlineMs - readMs;
    if (mayHaveTimedOut || !fenceEarlierAttempt(hybridClock, window) || isLate(hybridClock, window))
      throw new OperationError({ kind: 'late' });
  }

  obstacle(): Failure | undefined {
    if (this.#call?.cancelled === true) return { kind: 'expired', outcome: 'not-applied' };
    return isLate(this.#clock, this.#window) ? { kind: 'late' } : undefined;
  }

  abandon(): boolean {
    if (!isLate(this.#clock, this.#window)) return false;
    this.#clock.raiseFence(this.#window.startByMicros ?? 0);
    return true;
  }
}
