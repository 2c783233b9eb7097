/**
 * Decides how long a call may wait for its turn and still be worth serving. A queue that becomes empty now and then only evens
 * out bursts, and may be long. A queue that has not been empty for a while is standing: more calls arrive than can be served, and
 * everybody in it gets a late answer without any benefit (Nichols and Jacobson, Controlling Queue Delay, ACM Queue 2012; in the
 * form of Maurer, Fail at Scale, ACM Queue 2015).
 *
 * A queue is judged only by what is left after some of it was served, and only a part of the time between two such looks counts.
 * So a process that stood still for a while does not take what waited meanwhile for overload. Neither does it while it catches
 * up: a queue that gets shorter is not standing, however long that takes, because more calls are served than arrive.
 */

export interface ControlledDelayOptions {
  /** Calls that have waited longer than this in a standing queue are refused, in milliseconds. */
  readonly standingMsMax: number;
  /** A queue is standing if it was not empty for this long and did not get shorter, in milliseconds. */
  readonly burstMs: number;
}

/** The most time between two looks that counts. Work seldom takes longer, but a process that stands still does. */
const betweenLooksMsMax = 25;
/** A queue gets shorter if no more than this part of it is left after `burstMs`. Then everybody in it is served soon. */
const shorterShare = 7 / 8;

export class ControlledDelay {
  readonly #options: ControlledDelayOptions;
  /** How long the queue has not been empty, up to the last look. Begins again when the queue was found to get shorter. */
  #leftForMs = 0;
  /** The length of the queue when that time began. */
  #leftAtFirst = 0;
  #isStanding = false;
  /** The last time at which the queue was not empty. `undefined`: it was empty. */
  #leftAtMs: number | undefined;

  constructor(options: ControlledDelayOptions) {
    this.#options = options;
  }

  /** Everything in the queue has been served. */
  emptied(): void {
    this.#leftForMs = 0;
    this.#leftAtMs = undefined;
    this.#isStanding = false;
  }

  /** Some of the queue has been served, and `count` calls are left at `nowMs`. */
  left(nowMs: number, count: number): void {
    if (this.#leftAtMs === undefined) this.#leftAtFirst = count;
    else this.#leftForMs += Math.min(nowMs - this.#leftAtMs, betweenLooksMsMax);
    this.#leftAtMs = nowMs;
    if (this.#isStanding || this.#leftForMs < this.#options.burstMs) return;
    this.#isStanding = count > this.#leftAtFirst * shorterShare;
    this.#leftForMs = 0;
    this.#leftAtFirst = count;
  }

  /** Whether a call that has waited since `sinceMs` is refused at `nowMs`. */
  isTooLate(sinceMs: number, nowMs: number): boolean {
    return this.#isStanding && nowMs - sinceMs > this.#options.standingMsMax;
  }
}
