/**
 * Flow control for uploads. A stream delivers at most one window per round trip, so a large request from a distant client needs a
 * large window. The node may have to buffer the whole window, so all clients share one budget.
 */

/** The maximum throughput of a stream: 16 MB per second. */
const bytesPerMs = 16 * 1024;
const windowBytesMax = 4 * 1024 * 1024;

/** Returns the window size in bytes that a stream needs to reach maximum throughput, given its round-trip time. */
export function uploadWindow(roundTripMs: number): number {
  return Math.min(Math.ceil(roundTripMs * bytesPerMs), windowBytesMax);
}

/** A budget, shared by all clients, for the bytes that streams may send beyond their initial flow control windows. */
export class UploadBudget {
  #left: number;

  constructor(bytes: number) {
    this.#left = bytes;
  }

  /** Reserves all of the bytes or none of them. After a successful call, call `giveBack` once with the same byte count. */
  take(bytes: number): boolean {
    if (bytes > this.#left) return false;
    this.#left -= bytes;
    return true;
  }

  giveBack(bytes: number): void {
    this.#left += bytes;
  }
}
