/**
 * Decides how long a call may wait in a queue and still be worth serving. A queue that empties regularly is just absorbing bursts,
 * so it is allowed to be long. A standing queue is one that never empties, because calls arrive faster than they are served. Such a
 * queue only adds latency. See Nichols and Jacobson, "Controlling Queue Delay" (2012), as adapted in Maurer, "Fail at Scale"
 * (2015).
 *
 * A process that resumes from a pause must not mistake its backlog for overload. The queue is therefore measured only after some
 * calls have been served, and the time counted between two measurements is capped. A shrinking queue is never a standing queue,
 * however long it takes to drain.
 */

export interface ControlledDelayOptions {
  /** In a standing queue, calls that have waited longer than this are rejected. */
  readonly standingMsMax: number;
  /** A queue is considered a standing queue if it goes this long without emptying or shrinking. */
  readonly burstMs: number;
}

/** A gap between two measurements counts as at most this long. A longer gap usually means that the process was paused. */
const sampleGapMsMax = 25;
/** A queue is shrinking if at most this fraction of it is left after `burstMs`. */
const shorterShare = 7 / 8;

export class ControlledDelay {
  readonly #options: ControlledDelayOptions;
  /**
   * How long the queue has been nonempty, as of the last measurement. The value is reset when the queue
   * shrinks.
   */
  #leftForMs = 0;
  /** The length of the queue when `#leftForMs` started counting. */
  #leftAtFirst = 0;
  #isStanding = false;
  /** The time of the last measurement, or `undefined` if the queue has emptied since then. */
  #leftAtMs: number | undefined;

  constructor(options: ControlledDelayOptions) {
    this.#options = options;
  }

  emptied(): void {
    this.#leftForMs = 0;
    this.#leftAtMs = undefined;
    this.#isStanding = false;
  }

  /** Records that `count` calls are still waiting after part of the queue has been served. */
  left(nowMs: number, count: number): void {
    if (this.#leftAtMs === undefined) this.#leftAtFirst = count;
    else this.#leftForMs += Math.min(nowMs - this.#leftAtMs, sampleGapMsMax);
    this.#leftAtMs = nowMs;
    if (this.#isStanding || this.#leftForMs < this.#options.burstMs) return;
    this.#isStanding = count > this.#leftAtFirst * shorterShare;
    this.#leftForMs = 0;
    this.#leftAtFirst = count;
  }

  isTooLate(sinceMs: number, nowMs: number): boolean {
    return this.#isStanding && nowMs - sinceMs > this.#options.standingMsMax;
  }
}
