/**
 * Flow control for uploads. A stream delivers at most one window per round trip, so a large request from a distant client needs a
 * large window. The node may have to buffer the whole window, so all clients share one budget.
 */

/** The maximum speed of a stream, which is 16 MB per second. */
const bytesPerMs = 16 * 1024;
const windowBytesMax = 4 * 1024 * 1024;

/** Returns the window in bytes that lets a stream reach full speed with this round-trip time. */
export function uploadWindow(roundTripMs: number): number {
  return Math.min(Math.ceil(roundTripMs * bytesPerMs), windowBytesMax);
}

/** The number of bytes that all clients together may send beyond their streams' initial windows. */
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
