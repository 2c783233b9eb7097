/**
 * Sets the number of hints in flight to a target in another region. A long round trip needs a large window,
 * but hints that wait in a queue delay the client requests behind them. As in LEDBAT (RFC 6817), the window
 * therefore grows only while the round-trip time stays close to the lowest time measured.
 */

export interface ReplayWindowLimits {
  /**
   * The initial window size. The window shrinks below this size only if the link is congested, so busy nodes
   * can't starve hint replay.
   */
  readonly initial: number;
  readonly max: number;
}

/**
 * If a hint takes this much longer than the fastest hint, it is assumed to have been queued in the network or
 * on a node.
 */
const queuedMs = 50;
/** If a hint takes this long, the link is considered congested. */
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
