/**
 * How much a client may send ahead of its reader. A stream delivers at most one window in a round trip, so a large request from a
 * distant client needs a large window. What is sent ahead may have to be kept in memory, so there is a budget for all clients
 * together.
 */

/** The maximum speed of a stream in bytes per millisecond: 16 MB a second. */
const bytesPerMs = 16 * 1024;
const windowBytesMax = 4 * 1024 * 1024;

/** The window in bytes that gives a stream its full speed at this round trip. */
export function uploadWindow(roundTripMs: number): number {
  return Math.min(Math.ceil(roundTripMs * bytesPerMs), windowBytesMax);
}

/** The bytes that all clients together may send ahead, beyond the windows that every stream has. */
export class UploadBudget {
  #left: number;

  constructor(bytes: number) {
    this.#left = bytes;
  }

  /** Takes all of the bytes, or none if fewer are left. Each true is followed by one `giveBack` with the same bytes. */
  take(bytes: number): boolean {
    if (bytes > this.#left) return false;
    this.#left -= bytes;
    return true;
  }

  giveBack(bytes: number): void {
    this.#left += bytes;
  }
}
