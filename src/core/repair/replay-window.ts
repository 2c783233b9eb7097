/**
 * Sets the number of hints in flight to a target in another region. A long round trip needs a large window, but hints that wait in a
 * queue delay the client requests behind them. As in LEDBAT (RFC 6817), the window therefore grows only while the round trip stays
 * close to the shortest one.
 */

export interface ReplayWindowLimits {
  /** The first size. The window shrinks below it only if the link is full, so busy nodes can't starve the replay. */
  readonly initial: number;
  readonly max: number;
}

/** A hint that takes this much longer than the fastest one has waited in a queue, on the link or in a node. */
const queuedMs = 50;
/** A hint that takes this long shows that the link is full. */
const congestedMs = 1_000;

export class ReplayWindow {
  readonly #limits: ReplayWindowLimits;
  #size: number;
  #fastestMs: number = Number.POSITIVE_INFINITY;

  constructor(limits: ReplayWindowLimits) {
    this.#limits = limits;
    this.#size = limits.initial;
  }

  get size(): number {
    return this.#size;
  }

  /** Records the round trip of one hint. Without queuing, the window doubles with each round trip. */
  completed(roundTripMs: number): void {
    const { initial, max } = this.#limits;
    this.#fastestMs = Math.min(this.#fastestMs, roundTripMs);
    const isQueued = roundTripMs > this.#fastestMs + queuedMs;
    const wanted = roundTripMs >= congestedMs ? 1 : isQueued ? initial : max;
    this.#size += Math.sign(wanted - this.#size);
  }
}
