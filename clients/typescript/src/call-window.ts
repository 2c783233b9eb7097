/**
 * Limits the first attempts in flight to one endpoint. The other calls wait here, oldest first, before they are encoded or get a
 * start deadline. docs/adr/0029-automatic-batching.md in the Kindred repository explains the limits.
 */

import type { RetryBudget } from './retry-budget.ts';

/** By default, a node runs up to 1,024 operations of a stream at once. Below that, slow calls can't block the calls behind them. */
export const CALLS_MAX = 512;
/** Until the endpoint has served a stream, each call that leaves the window is a unary RPC. */
const PROBING_CALLS_MAX = 64;
/** If calls wait and none has ended for this long, those in flight stop counting, so that stuck calls can't block the endpoint. */
const STUCK_MS = 1000;
/** That time is counted in ticks, so that it doesn't pass while the client itself is too busy to read results. */
const STUCK_TICKS = 4;
/** A call that has waited isn't sent with less of its timeout left, because it would probably end with an unknown outcome. */
const TIMEOUT_SHARE_MIN = 0.1;

/** The calls that entered a window since it last gave up on stuck calls. Each call must pass its slot to `leave` once. */
export interface Slot {
  calls: number;
}

interface Waiter {
  readonly budget: RetryBudget;
  readonly resolve: (slot: Slot | undefined) => void;
}

export class CallWindow {
  #counted: Slot = { calls: 0 };
  #limit = CALLS_MAX;
  readonly #waiting = new Set<Waiter>();
  /** A new iterator would have to skip every deleted entry again. */
  #oldest: Iterator<Waiter, undefined> | undefined;
  #timer: NodeJS.Timeout | undefined;
  #idleTicks = 0;

  get waiting(): number {
    return this.#waiting.size;
  }

  /** Returns undefined if the call must wait. */
  tryEnter(): Slot | undefined {
    if (this.#counted.calls >= this.#limit) return undefined;
    this.#counted.calls += 1;
    return this.#counted;
  }

  /** Waits for a slot after `tryEnter` has failed. Resolves with undefined if the budget expires first. */
  wait(budget: RetryBudget): Promise<Slot | undefined> {
    return new Promise((resolve) => {
      if (budget.isExpired) return resolve(undefined);
      const waiter = { budget, resolve };
      budget.onExpiry = () => {
        this.#remove(waiter);
        resolve(undefined);
      };
      this.#waiting.add(waiter);
      this.#timer ??= setInterval(() => this.#checkStuck(), STUCK_MS / STUCK_TICKS);
    });
  }

  leave(slot: Slot): void {
    slot.calls -= 1;
    if (slot === this.#counted) this.#admit();
  }

  /** Narrows the window while the client checks whether the endpoint serves streams. */
  setProbing(isProbing: boolean): void {
    this.#limit = isProbing ? PROBING_CALLS_MAX : CALLS_MAX;
    this.#admit();
  }

  #checkStuck(): void {
    if (++this.#idleTicks < STUCK_TICKS) return;
    this.#counted = { calls: 0 };
    this.setProbing(false);
  }

  #admit(): void {
    this.#idleTicks = 0;
    while (this.#waiting.size > 0 && this.#counted.calls < this.#limit) {
      this.#oldest ??= this.#waiting.values();
      const waiter = this.#oldest.next().value as Waiter;
      const { budget, resolve } = waiter;
      this.#remove(waiter);
      if (budget.remainingMs < TIMEOUT_SHARE_MIN * budget.timeoutMs) continue;
      budget.onExpiry = undefined;
      resolve(this.tryEnter());
    }
  }

  #remove(waiter: Waiter): void {
    this.#waiting.delete(waiter);
    if (this.#waiting.size > 0) return;
    clearInterval(this.#timer);
    this.#idleTicks = 0;
    this.#timer = undefined;
    this.#oldest = undefined;
  }
}
