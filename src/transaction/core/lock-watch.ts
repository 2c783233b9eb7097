/**
 * Decides when a leader pushes the coordinator of a lock that keeps requests waiting, and when it gives up on that coordinator. Time
 * is counted in ticks, so the timeouts stretch if the leader itself is starved of CPU time.
 */

import type { Attempt } from '../../core/linearizable/linearizable-record.ts';
import { abandonedMs, isOlder } from '../../linearizable/core/intent.ts';

export const tickMs = 20;
/** The time between pushes, unless an older transaction is waiting. */
const pushMs = 100;
/** A read or a single write waits at most this many timeouts, even for a coordinator that is alive. */
const stuckTimeouts = 4;

export class LockWatch {
  readonly #holder: Attempt;
  readonly #timeoutMs: number;
  #silentMs = 0;
  #hasOlderWaiter = false;
  /** How long a request that isn't a transaction has waited, if there is one. */
  #singleWaitMs: number | undefined;
  #isPushing = false;

  /** The timeout grows with each restart, so that a transaction eventually commits even if its coordinator can't be pushed. */
  constructor(holder: Attempt, allowanceMs: number) {
    this.#holder = holder;
    this.#timeoutMs = (abandonedMs + allowanceMs) * (1 + holder.restarts);
  }

  /** True if the holder should release its locks in case it is itself waiting for a key. */
  get asksToYield(): boolean {
    return this.#hasOlderWaiter || (this.#singleWaitMs ?? 0) >= this.#timeoutMs;
  }

  /** Returns true if the waiter may be deadlocked with the holder, which must then be pushed immediately. */
  addWaiter(waiter: Attempt | undefined): boolean {
    if (waiter === undefined) this.#singleWaitMs ??= 0;
    if (waiter === undefined || !isOlder(waiter, this.#holder)) return false;
    this.#hasOlderWaiter = true;
    return true;
  }

  /** `coordinator` is undefined if it is unknown. `slowestMs` is the longest that it has recently taken to respond to a push. */
  tick(coordinator: { readonly slowestMs: number } | undefined): 'wait' | 'push' | 'recover' {
    this.#silentMs += tickMs;
    if (this.#singleWaitMs !== undefined) this.#singleWaitMs += tickMs;
    // Without a push, only wound-wait breaks a deadlock (Rosenkrantz, Stearns and Lewis, 1978).
    if (coordinator === undefined)
      return this.#hasOlderWaiter || this.#silentMs >= this.#timeoutMs ? 'recover' : 'wait';
    const timeoutMs = this.#timeoutMs + 2 * coordinator.slowestMs;
    if (this.#silentMs >= timeoutMs || (this.#singleWaitMs ?? 0) >= stuckTimeouts * timeoutMs)
      return 'recover';
    return this.#hasOlderWaiter || this.#silentMs % pushMs === 0 ? 'push' : 'wait';
  }

  /** Returns false if the previous push is still in flight. */
  beginPush(): boolean {
    if (this.#isPushing) return false;
    this.#isPushing = true;
    return true;
  }

  endPush(isRunning: boolean): void {
    this.#isPushing = false;
    if (isRunning) this.#silentMs = 0;
  }
}
