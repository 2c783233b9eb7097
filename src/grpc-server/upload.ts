/** The memory of the request bytes that one stream has received and not delivered yet. See request-memory.ts. */

import { initialWindow } from '../http2/frame.ts';
import type { RequestHolder, RequestMemory, Reservation } from './request-memory.ts';

export interface UploadingCall extends RequestHolder {
  /** Called when a reservation that had to wait is granted. */
  granted(): void;
}

/** An announced size reserves nothing until more than this has arrived. An unauthenticated caller can't send that much. */
const unreservedBytesMax = 16 * 1024;
/** The bytes beyond a few windows come from an enlarged window, which the upload budget has already counted. */
const countedBytesMax = 4 * initialWindow;

/** Returns true if a message of `wholeBytes` needs a reservation before the client may send more than `receivedBytes` of it. */
export function needsReservation(receivedBytes: number, wholeBytes: number): boolean {
  return wholeBytes > initialWindow && receivedBytes > unreservedBytesMax;
}

export class Upload implements RequestHolder {
  /** A closed node:http2 stream forgets its connection, so the upload remembers it. */
  readonly connection: object;
  readonly #memory: RequestMemory;
  readonly #call: UploadingCall;
  readonly #callBytes: number;
  #reservation: Reservation | undefined;

  /** `callBytes` is the memory that the call takes even if it buffers nothing. */
  constructor(memory: RequestMemory, call: UploadingCall, callBytes: number) {
    this.connection = call.connection;
    this.#memory = memory;
    this.#call = call;
    this.#callBytes = callBytes;
  }

  get isGranted(): boolean {
    return this.#reservation !== undefined && this.#reservation.onGranted === undefined;
  }

  /** Reports the size of the stream's buffer. `unreadBytes` wait in node:http2, and no other limit counts them. */
  holds(bytes: number, unreadBytes = 0): void {
    const bufferBytes = this.isGranted ? 0 : this.#callBytes + Math.min(bytes, countedBytesMax);
    this.#memory.buffer(this, bufferBytes + unreadBytes);
  }

  received(bytes: number): void {
    if (this.#reservation !== undefined) this.#reservation.movedBytes += bytes;
  }

  /** Asks for a reservation for the current message, unless it already has, and returns true if it is granted. */
  reserve(bytes: number): boolean {
    this.#reservation ??= this.#memory.reserve(this, bytes, () => this.#call.granted());
    return this.isGranted;
  }

  /** Ends the reservation for the current message, if any. */
  unreserve(): void {
    if (this.#reservation !== undefined) this.#memory.release(this.#reservation);
    this.#reservation = undefined;
  }

  release(): void {
    this.unreserve();
    this.#memory.buffer(this, 0);
  }

  evict(): void {
    this.#call.evict();
  }
}
