/**
 * Tracks the deadlines of many operations with one timer. Few deadlines are ever reached, and a timer per operation is expensive.
 */

import { RenewedMap } from '../core/renewed-map.ts';
import type { Env, Timer } from './env.ts';

export class Deadlines<Item> {
  readonly #env: Pick<Env, 'clock' | 'timers'>;
  readonly #reached: (item: Item) => void;
  readonly #items = new RenewedMap<Item, number>();
  /** The timer for the earliest known deadline. It fires even if the operation with that deadline has already finished. */
  #timer: Timer | undefined;
  #timerMs = Number.POSITIVE_INFINITY;

  /** `reached` is called for each item whose deadline has passed. */
  constructor(env: Pick<Env, 'clock' | 'timers'>, reached: (item: Item) => void) {
    this.#env = env;
    this.#reached = reached;
  }

  /** `deadlineMs` is a timestamp on the monotonic clock. */
  add(item: Item, deadlineMs: number): void {
    this.#items.set(item, deadlineMs);
    if (deadlineMs < this.#timerMs) this.#watch(deadlineMs);
  }

  delete(item: Item): void {
    this.#items.delete(item);
  }

  #watch(deadlineMs: number): void {
    this.#timer?.cancel();
    this.#timerMs = deadlineMs;
    const delayMs = Math.max(0, deadlineMs - this.#env.clock.monotonicMs());
    this.#timer = this.#env.timers.after(delayMs, () => this.#expire());
  }

  #expire(): void {
    const nowMs = this.#env.clock.monotonicMs();
    const due: Item[] = [];
    let earliestMs = Number.POSITIVE_INFINITY;
    for (const [item, deadlineMs] of this.#items) {
      if (deadlineMs <= nowMs) due.push(item);
      else if (deadlineMs < earliestMs) earliestMs = deadlineMs;
    }
    this.#timer = undefined;
    this.#timerMs = Number.POSITIVE_INFINITY;
    for (const item of due) this.#items.delete(item);
    if (earliestMs < Number.POSITIVE_INFINITY) this.#watch(earliestMs);
    for (const item of due) this.#reached(item);
  }
}
