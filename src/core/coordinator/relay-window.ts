/**
 * Limits the background relays that are in flight to one node. A write that doesn't fit leaves a hint instead.
 *
 * The limit on delay matters most. It keeps the queue of a slow link short, so that anti-entropy and hints, which share the link,
 * still make progress, and so that relays don't time out after they have used up bandwidth. If a link stalls, the node holds only
 * the writes of the first moments in memory.
 */

export interface RelayLimits {
  readonly callsMax: number;
  /** A record that exceeds this size is sent on its own. */
  readonly bytesMax: number;
  /** No relay is admitted while an earlier one has been in flight for longer than this. */
  readonly delayMsMax: number;
}

export interface RelayFlight {
  readonly bytes: number;
  readonly startedMs: number;
}

export class RelayWindow {
  readonly #limits: RelayLimits;
  /** Oldest first. */
  readonly #flights = new Set<RelayFlight>();
  #bytes = 0;

  constructor(limits: RelayLimits) {
    this.#limits = limits;
  }

  /** Returns false if the window is full. Otherwise, the caller must call `end`. */
  begin(flight: RelayFlight): boolean {
    const { callsMax, bytesMax, delayMsMax } = this.#limits;
    const [oldest] = this.#flights;
    const isFull =
      oldest !== undefined &&
      (this.#flights.size >= callsMax ||
        this.#bytes + flight.bytes > bytesMax ||
        flight.startedMs - oldest.startedMs > delayMsMax);
    if (isFull) return false;
    this.#flights.add(flight);
    this.#bytes += flight.bytes;
    return true;
  }

  end(flight: RelayFlight): void {
    if (this.#flights.delete(flight)) this.#bytes -= flight.bytes;
  }
}
