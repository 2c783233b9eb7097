/** What a client may send ahead of its readers (RFC 9113, 5.2): the window of the connection, and larger ones for its streams. */

import { type UploadBudget, uploadWindow } from '../core/admission/upload-window.ts';
import { ConnectionError, errorCodes, initialWindow } from './frame.ts';

/**
 * Room for all streams together. What comes is passed on at once, so this bounds only what is on its way: the windows of the streams
 * bound what waits.
 */
export const connectionWindow: number = 16 * 1024 * 1024;

export class ReceiveWindow {
  readonly #uploads: UploadBudget;
  readonly #handshakeAtMs: number;
  #left = connectionWindow;
  /** What a stream may be sent ahead once it needs more than its first window. 0 before the client has answered the greeting. */
  #streamWindow = 0;

  /** `handshakeAtMs`: when the client was sent the first SETTINGS. */
  constructor(uploads: UploadBudget, handshakeAtMs: number) {
    this.#uploads = uploads;
    this.#handshakeAtMs = handshakeAtMs;
  }

  /** The client has acknowledged the SETTINGS. The first time shows how far away it is. */
  acknowledged(nowMs: number): void {
    if (this.#streamWindow === 0) this.#streamWindow = uploadWindow(nowMs - this.#handshakeAtMs);
  }

  /** Counts bytes that came. Returns by how much the window of the connection must be raised, mostly 0. */
  received(bytes: number): number {
    this.#left -= bytes;
    if (this.#left < 0) {
      throw new ConnectionError(errorCodes.flowControl, 'more than the window of the connection');
    }
    if (this.#left >= connectionWindow / 2) return 0;
    const increment = connectionWindow - this.#left;
    this.#left = connectionWindow;
    return increment;
  }

  /** Takes from the budget of all clients what a stream may be sent ahead besides its first window. 0: nothing. */
  widening(): number {
    const bytes = this.#streamWindow - initialWindow;
    return bytes > 0 && this.#uploads.take(bytes) ? bytes : 0;
  }

  /** The stream that was widened is over. */
  narrow(bytes: number): void {
    if (bytes > 0) this.#uploads.giveBack(bytes);
  }
}
