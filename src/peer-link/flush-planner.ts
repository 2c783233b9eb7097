/** Decides in which event-loop iteration a link sends its queued calls. */

import type { Env } from '../env/env.ts';
import type { CallName } from './peer-calls.ts';

/**
 * A node both forwards linearizable writes and leads them, and those calls arise in consecutive iterations. A short delay lets
 * them share a frame, which saves about 30% of the frames and costs an idle node only microseconds.
 */
const linearizableTicks = 2;
/** The iterations of an overloaded node are long, and a lease's renewal must not wait for them. */
const waitMsMax = 10;

export class FlushPlanner {
  readonly #env: Env;
  readonly #flush: () => void;
  /** The iterations that the planned flush still waits, or `undefined` if no flush is planned. */
  #ticksLeft: number | undefined;
  #plannedAtMs = 0;

  constructor(env: Env, flush: () => void) {
    this.#env = env;
    this.#flush = flush;
  }

  /** Call this after a call was queued. */
  plan(name: CallName, nowMs: number): void {
    const ticks = name === 'askOwner' || name === 'leadKey' ? linearizableTicks : 0;
    if (this.#ticksLeft === undefined) {
      this.#plannedAtMs = nowMs;
      this.#env.timers.endOfTick(this.#onTick);
    }
    this.#ticksLeft = Math.min(ticks, this.#ticksLeft ?? ticks);
  }

  readonly #onTick = (): void => {
    const { clock, timers } = this.#env;
    const ticks = this.#ticksLeft ?? 0;
    if (ticks > 0 && clock.monotonicMs() - this.#plannedAtMs < waitMsMax) {
      this.#ticksLeft = ticks - 1;
      timers.endOfTick(this.#onTick);
    } else if (this.#env.rarePath('peer-flush-late')) {
      // It's safe to inject a delay here, because callers wait for a round trip anyway and the queue preserves order.
      timers.endOfTick(this.#onDue);
    } else this.#onDue();
  };

  readonly #onDue = (): void => {
    this.#ticksLeft = undefined;
    this.#flush();
  };
}
