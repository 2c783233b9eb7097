/** A limited bandwidth that several links share. */

import type { Scheduler } from '../kernel/scheduler.ts';

/** The longest queue. Beyond it, real senders would back off, so the delay stops growing. */
const queueMicrosMax = 1_500_000;

export class Bottleneck {
  readonly #scheduler: Scheduler;
  readonly #bytesPerSecond: number;
  #freeAtMicros = 0;

  constructor(scheduler: Scheduler, bytesPerSecond: number) {
    this.#scheduler = scheduler;
    this.#bytesPerSecond = bytesPerSecond;
  }

  /** Queues a message, and returns the time until its last byte has passed. */
  delayMicros(bytes: number): number {
    const { nowMicros } = this.#scheduler;
    const ownMicros = Math.ceil((bytes * 1_000_000) / this.#bytesPerSecond);
    const micros = Math.min(queueMicrosMax, Math.max(0, this.#freeAtMicros - nowMicros) + ownMicros);
    this.#freeAtMicros = nowMicros + micros;
    return micros;
  }
}
