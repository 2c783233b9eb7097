/**
 * Limits the relayed background writes that are in flight to one node. A write that exceeds a limit is stored
 * as a hint instead.
 *
 * The delay limit matters most, because it keeps the queue on a slow link short. This has three benefits:
 * - Anti-entropy and hinted handoff, which share the link, still make progress.
 * - Relayed writes don't use bandwidth only to time out.
 * - If the link stalls, only the writes from the start of the stall are held in memory.
 */

export interface RelayLimits {
  readonly callsMax: number;
  /** The maximum number of bytes in flight. A larger record is admitted only if nothing else is in flight. */
  readonly bytesMax: number;
  /** New writes are not admitted while the oldest write has been in flight for longer than this. */
  readonly delayMsMax: number;
}

export interface RelayFlight {
  readonly bytes: number;
  readonly startedMs: number;
}

export class RelayWindow {
  readonly #limits: RelayLimits;
  /** The writes in flight, oldest first. */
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
