/**
 * Paces the watches that start or fail over, so that a storm of them doesn't starve requests. Only a few are in progress at a time,
 * which also lets their temporary objects die in the young generation.
 *
 * A start may wait a long time for its peers, and that must not delay other watches. It therefore counts only for a short while.
 */

import type { Timer, Timers } from '../env/env.ts';

export interface QueuedStart {
  readonly connection: object | undefined;
  /** Resolves when the watch has caught up or has ended. Never rejects. */
  begin(): Promise<void>;
}

const startsPerTick = 16;
const runningMax = 128;
/** The running starts no longer count this long after the limit was reached. At least 2,500 watches therefore start per second. */
const blockedMsMax = 50;

export class StartQueue {
  readonly #timers: Pick<Timers, 'after' | 'endOfTick'>;
  /** Connections take turns. A connection's watches begin together, so that their messages share a write. */
  readonly #waiting = new Map<object | undefined, Set<QueuedStart>>();
  #running = { count: 0 };
  #blocked: Timer | undefined;
  #isScheduled = false;

  constructor(timers: Pick<Timers, 'after' | 'endOfTick'>) {
    this.#timers = timers;
  }

  add(start: QueuedStart): void {
    const starts = this.#waiting.get(start.connection) ?? new Set();
    this.#waiting.set(start.connection, starts.add(start));
    this.#schedule();
  }

  delete(start: QueuedStart): void {
    const starts = this.#waiting.get(start.connection);
    if (starts?.delete(start) === true && starts.size === 0) this.#waiting.delete(start.connection);
  }

  #schedule(): void {
    if (this.#isScheduled || this.#waiting.size === 0) return;
    if (this.#running.count < runningMax) {
      this.#isScheduled = true;
      this.#timers.endOfTick(() => this.#beginSome());
      return;
    }
    this.#blocked ??= this.#timers.after(blockedMsMax, () => {
      this.#blocked = undefined;
      this.#running = { count: 0 };
      this.#schedule();
    });
  }

  #beginSome(): void {
    const running = this.#running;
    const countMax = Math.min(runningMax, running.count + startsPerTick);
    const ended = (): void => {
      running.count--;
      this.#schedule();
    };
    for (const [connection, starts] of this.#waiting) {
      if (running.count >= countMax) break;
      for (const start of starts) {
        if (running.count >= countMax) break;
        starts.delete(start);
        running.count++;
        void start.begin().then(ended);
      }
      this.#waiting.delete(connection);
      if (starts.size > 0) this.#waiting.set(connection, starts);
    }
    this.#isScheduled = false;
    this.#schedule();
  }
}
