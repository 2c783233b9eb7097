/**
 * Estimates when a message arrived. After a pause, such as a suspended VM or a long garbage collection, a process finds old
 * messages in its sockets. Their senders may have timed out long ago.
 */

/** The process counts as paused if `alive` isn't called for longer than this. */
const stallMs = 500;
/** The time that a process needs after a pause to read its backlog. */
const catchUpMs = 250;

/** All times are monotonic milliseconds. */
export class ArrivalTime {
  #aliveMs: number;
  #stoodFromMs = 0;
  #caughtUpMs = Number.NEGATIVE_INFINITY;

  constructor(nowMs: number) {
    this.#aliveMs = nowMs;
  }

  /** Records that the process is running. Must be called several times per `stallMs` interval. */
  alive(nowMs: number): void {
    if (nowMs - this.#aliveMs > stallMs) {
      this.#stoodFromMs = this.#aliveMs;
      this.#caughtUpMs = nowMs + catchUpMs;
    }
    this.#aliveMs = nowMs;
  }

  /** The earliest time at which a message that is read at `nowMs` may have arrived. */
  earliest(nowMs: number): number {
    // After a pause, the event loop may read the sockets before it runs the timer that calls `alive`.
    this.alive(nowMs);
    return nowMs < this.#caughtUpMs ? this.#stoodFromMs : nowMs;
  }
}
