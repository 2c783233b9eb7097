/**
 * Limits the calls in flight to one endpoint. The other calls wait here, oldest first, before they are encoded or get a start
 * deadline. docs/adr/0029-automatic-batching.md in the Kindred repository explains the limits.
 */

import type { Queue, RetryBudget } from './retry-budget.ts';

/** By default, a node runs up to 1,024 operations of a stream at once. Below that, slow calls can't block the calls behind them. */
export const CALLS_MAX = 512;
/** How far the wait may extend the default timeout. This bounds the queue of a program that is always faster than its cluster. */
export const GRACE_MS = 60_000;
/** Until the endpoint has served a stream, each call that leaves the window is a unary RPC. */
const PROBING_CALLS_MAX = 64;
/** A round of slower calls halves the window, and one of quicker successes doubles it. A cold or busy node would time out a full window. */
const SLOW_MS = 500;
/** Larger requests would delay the calls behind them in a stream, and gain little from batching. They wait by their size instead. */
export const SMALL_BYTES_MAX = 4096;
const LARGE_BYTES_MAX = 4 * 1024 * 1024;
/** This keeps the large calls below a connection's limit of 100 concurrent calls, beyond which they would wait inside gRPC. */
const LARGE_COST_MIN = 64 * 1024;
/**
 * If calls wait and none has ended for this long, a narrow window doubles, and the calls in a full one stop counting. Stuck calls
 * therefore can't block the endpoint.
 */
const STUCK_MS = 1000;
/** That time is counted in ticks, so that it doesn't pass while the client itself is too busy to read results. */
const STUCK_TICKS = 4;
/**
 * A call that has waited is sent only if it has time to finish, because its outcome would otherwise be unknown. It needs twice the
 * duration of the last call, within these shares of its timeout.
 */
const TIMEOUT_SHARE_MIN = 0.1;
const TIMEOUT_SHARE_MAX = 0.5;

/** A call's place in a window. Pass it to `leave` once. */
export interface Slot {
  /** The total cost of the calls that entered since the window last gave up on stuck calls. */
  readonly counted: { cost: number };
  readonly cost: number;
  readonly enteredMs: number;
}

interface Waiter {
  readonly budget: RetryBudget;
  readonly cost: number;
  readonly resolve: (slot: Slot | undefined) => void;
}

export class CallWindow implements Queue {
  succeededMs = 0;
  readonly #unit: 'calls' | 'bytes';
  #counted = { cost: 0 };
  #limit: number;
  #limitMax: number;
  #lastCallMs = 0;
  readonly #waiting = new Set<Waiter>();
  /** A new iterator would have to skip every deleted entry again. */
  #order: Iterator<Waiter, undefined> | undefined;
  #oldest: Waiter | undefined;
  #timer: NodeJS.Timeout | undefined;
  #idleTicks = 0;

  constructor(unit: 'calls' | 'bytes') {
    this.#unit = unit;
    this.#limit = unit === 'calls' ? CALLS_MAX : LARGE_BYTES_MAX;
    this.#limitMax = this.#limit;
  }

  get waiting(): number {
    return this.#waiting.size;
  }

  /** Returns undefined if the call must wait. */
  tryEnter(bytes: number): Slot | undefined {
    return this.#waiting.size > 0 ? undefined : this.#enter(this.#costOf(bytes));
  }

  /** Waits for a slot after `tryEnter` has failed. Resolves with undefined if the budget expires first. */
  wait(bytes: number, budget: RetryBudget): Promise<Slot | undefined> {
    return new Promise((resolve) => {
      if (budget.isExpired) return resolve(undefined);
      const waiter = { budget, cost: this.#costOf(bytes), resolve };
      budget.onExpiry = () => {
        this.#remove(waiter);
        resolve(undefined);
        this.#admit();
      };
      this.#waiting.add(waiter);
      budget.waitIn(this);
      // On a narrow link, a large call takes seconds without being stuck.
      if (this.#unit === 'calls')
        this.#timer ??= setInterval(() => this.#checkStuck(), STUCK_MS / STUCK_TICKS);
    });
  }

  leave({ counted, cost, enteredMs }: Slot, hasSucceeded: boolean): void {
    counted.cost -= cost;
    if (hasSucceeded) this.succeededMs = performance.now();
    if (counted !== this.#counted) return;
    const tookMs = performance.now() - enteredMs;
    if (hasSucceeded) this.#lastCallMs = tookMs;
    if (this.#unit === 'calls' && tookMs > SLOW_MS)
      this.#limit = Math.max(this.#limit - 0.5, PROBING_CALLS_MAX);
    else if (hasSucceeded) this.#limit = Math.min(this.#limit + 1, this.#limitMax);
    this.#idleTicks = 0;
    this.#admit();
  }

  /** Narrows a window of calls while the client checks whether the endpoint serves streams. */
  setProbing(isProbing: boolean): void {
    this.#limit = isProbing ? PROBING_CALLS_MAX : CALLS_MAX;
    this.#limitMax = this.#limit;
    this.#idleTicks = 0;
    this.#admit();
  }

  /** Ends the probe, and lets quick successes widen the window. */
  widenGradually(): void {
    this.#limitMax = CALLS_MAX;
    this.#idleTicks = 0;
  }

  #costOf(bytes: number): number {
    return this.#unit === 'calls' ? 1 : Math.min(Math.max(bytes, LARGE_COST_MIN), LARGE_BYTES_MAX);
  }

  #hasRoom(cost: number): boolean {
    return this.#counted.cost + cost <= Math.ceil(this.#limit);
  }

  #enter(cost: number): Slot | undefined {
    const counted = this.#counted;
    if (!this.#hasRoom(cost)) return undefined;
    counted.cost += cost;
    return { counted, cost, enteredMs: performance.now() };
  }

  #checkStuck(): void {
    if (++this.#idleTicks < STUCK_TICKS) return;
    if (Math.ceil(this.#limit) === CALLS_MAX) this.#counted = { cost: 0 };
    this.#limit = Math.min(2 * this.#limit, CALLS_MAX);
    this.widenGradually();
    this.#admit();
  }

  #admit(): void {
    while (this.#waiting.size > 0) {
      this.#order ??= this.#waiting.values();
      this.#oldest ??= this.#order.next().value as Waiter;
      const { budget, cost, resolve } = this.#oldest;
      if (!this.#hasRoom(cost)) return;
      this.#remove(this.#oldest);
      const share = Math.min((2 * this.#lastCallMs) / budget.timeoutMs, TIMEOUT_SHARE_MAX);
      if (budget.remainingMs < Math.max(share, TIMEOUT_SHARE_MIN) * budget.timeoutMs) continue;
      budget.onExpiry = undefined;
      resolve(this.#enter(cost));
    }
  }

  #remove(waiter: Waiter): void {
    this.#waiting.delete(waiter);
    waiter.budget.waitIn(undefined);
    if (waiter === this.#oldest) this.#oldest = undefined;
    if (this.#waiting.size > 0) return;
    clearInterval(this.#timer);
    this.#idleTicks = 0;
    this.#timer = undefined;
    this.#order = undefined;
  }
}
