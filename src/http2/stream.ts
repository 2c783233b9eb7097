/** An HTTP/2 stream (RFC 9113, section 5). It closes when the response has been fully sent (server) or received (client). */

import type { Socket } from 'node:net';
import { errorCodes } from './frame.ts';
import type { HeaderBlock } from './hpack-encoder.ts';
import type { Output, SendingStream, Sent } from './output.ts';

export interface StreamReceiver {
  /** Delivers a body chunk, which is never modified afterward. Call `credit` after consuming it, so that the peer can send more. */
  body(bytes: Buffer): void;
  /** Called when the peer has finished sending. */
  halfClosed(): void;
  /** Called once, as the final event, after the last frame is flushed or the stream is reset. */
  over(code: number): void;
}

/** A receiver's view of the connection. */
export interface Session {
  readonly socket: Socket;
}

/** A stream's view of the connection. */
export interface StreamHost {
  readonly output: Output;
  readonly isServer: boolean;
  /** The initial receive window of each stream. */
  readonly streamWindow: number;
  monotonicMs(): number;
  /** Reserves extra receive window for a high-latency client. Returns 0 if none is available. */
  widening(): number;
  /**
   * Resets the stream with a stream error (5.4.2), and counts the error toward the flood limit. Otherwise, a client could start
   * unlimited calls, because a reset frees the stream's slot while its call keeps running (CVE-2025-8671).
   */
  streamError(stream: Http2Stream, code: number): void;
  /** Removes a closed stream and frees its slot. */
  forget(stream: Http2Stream): void;
}

/**
 * The number of bytes that a client must read for the stream to count as making progress. Without this minimum, a client could pin
 * a response in memory by reading one byte at a time.
 */
export const movedBytes: number = 16 * 1024;

interface Piece {
  readonly bytes: Uint8Array;
  sent: number;
  readonly taken: (() => void) | undefined;
}

export class Http2Stream implements SendingStream {
  readonly id: number;
  /** The send window. It can become negative if the peer reduces its initial window size. */
  sendWindow: number;
  /** The extra receive window beyond the initial size. */
  widenedBy = 0;
  /** Whether the stream may take extra receive window from the upload budget. */
  mayWiden = true;
  /** True once the peer has finished sending. */
  isHalfClosed = false;
  closed = false;
  /** The monotonic time at which the peer last accepted another `movedBytes` bytes of data, or 0 if it hasn't yet. */
  movedMs = 0;
  receiver: StreamReceiver = nobody;
  readonly #host: StreamHost;
  #receiveWindow: number;
  /** The number of body bytes still expected, or undefined if the request has no content-length. */
  #bodyLeft: number | undefined;
  #heading: HeaderBlock | undefined;
  #headingEnds = false;
  #pieces: Piece[] | undefined;
  #trailers: HeaderBlock | 'none' | undefined;
  #credited = 0;
  #sentBytes = 0;

  constructor(host: StreamHost, id: number, sendWindow: number, contentLength: number | undefined) {
    this.#host = host;
    this.#receiveWindow = host.streamWindow;
    this.id = id;
    this.sendWindow = sendWindow;
    this.#bodyLeft = contentLength;
  }

  // ---- sending ----

  /**
   * Sends a complete response, adding the gRPC message prefix. If the whole response can't be sent immediately, sends nothing and
   * returns false.
   */
  response(heading: HeaderBlock, message: Uint8Array, trailers: HeaderBlock): boolean {
    const { output } = this.#host;
    const length = message.length + 5;
    if (
      output.isBusy ||
      length > this.sendWindow ||
      length > output.sendWindow ||
      length > output.frameBytesMax ||
      this.closed
    ) {
      return false;
    }
    this.sendWindow -= length;
    output.sendWindow -= length;
    output.headers(this.id, heading, false);
    output.message(this.id, message);
    output.headers(this.id, trailers, true);
    this.#ended();
    return true;
  }

  /** Sends the initial headers of a response or, on a client, of the request. */
  respond(heading: HeaderBlock, endStream: boolean): void {
    this.#heading = heading;
    this.#headingEnds = endStream;
    this.#send();
  }

  /** Calls `taken` when the bytes have been sent or discarded. */
  write(bytes: Uint8Array, taken?: () => void): void {
    if (this.closed) taken?.();
    else {
      this.#pieces ??= [];
      this.#pieces.push({ bytes, sent: 0, taken });
      this.#send();
    }
  }

  /** Ends the stream after all queued data. */
  finish(trailers: HeaderBlock | 'none'): void {
    this.#trailers = trailers;
    this.#send();
  }

  step(): Sent {
    const { output } = this.#host;
    if (this.closed) return 'nothing';
    if (this.#heading !== undefined) {
      const heading = this.#heading;
      this.#heading = undefined;
      output.headers(this.id, heading, this.#headingEnds);
      if (!this.#headingEnds) return 'more';
      this.#ended();
      return 'nothing';
    }
    const piece = this.#pieces?.[0];
    if (piece !== undefined) {
      const left = piece.bytes.length - piece.sent;
      const length = Math.max(0, Math.min(left, this.sendWindow, output.sendWindow, output.frameBytesMax));
      if (length <= 0 && left > 0) return 'blocked';
      if (length > 0) output.data(this.id, piece.bytes, piece.sent, piece.sent + length, false);
      piece.sent += length;
      this.sendWindow -= length;
      output.sendWindow -= length;
      this.#sentBytes += length;
      if (this.#sentBytes >= movedBytes) {
        this.#sentBytes = 0;
        this.movedMs = this.#host.monotonicMs();
      }
      if (length === left) {
        if (this.#pieces?.length === 1) this.#pieces = undefined;
        else this.#pieces?.shift();
        if (output.isCongested && piece.taken !== undefined) output.onceFlushed(piece.taken);
        else piece.taken?.();
      }
      return 'more';
    }
    if (this.#trailers === undefined) return 'nothing';
    const trailers = this.#trailers;
    this.#trailers = undefined;
    if (trailers === 'none') output.data(this.id, noBytes, 0, 0, true);
    else output.headers(this.id, trailers, true);
    this.#ended();
    return 'nothing';
  }

  #send(): void {
    if (!this.closed) this.#host.output.send(this);
  }

  #ended(): void {
    // A client keeps the stream open for the response.
    if (!this.#host.isServer) return;
    // 8.1: the response finished before the request, so reset with NO_ERROR to stop the client from sending more.
    if (!this.isHalfClosed) this.#host.output.reset(this.id, errorCodes.none);
    this.closed = true;
    this.#host.forget(this);
    this.#host.output.onceFlushed(() => this.#over(errorCodes.none));
  }

  /** Resets the stream (5.4.2). The name matches node:http2. */
  close(code: number = errorCodes.none): void {
    if (this.closed) return;
    this.#host.output.reset(this.id, code);
    this.abandon(code);
  }

  /** Implements `CallStream`. */
  get writableEnded(): boolean {
    return this.closed;
  }

  /** Closes the stream without sending a frame, after a reset or a lost connection. */
  abandon(code: number): void {
    if (this.closed) return;
    this.closed = true;
    this.#host.forget(this);
    this.#over(code);
  }

  #over(code: number): void {
    const pieces = this.#pieces;
    this.#pieces = undefined;
    const { receiver } = this;
    this.receiver = nobody;
    receiver.over(code);
    for (const { taken } of pieces ?? []) taken?.();
  }

  // ---- receiving ----

  /** Handles a DATA frame (6.1) whose payload is `bytes[start, end)`. `padding` is the number of padding bytes. */
  receive(bytes: Buffer, start: number, end: number, padding: number): void {
    const length = end - start;
    this.#receiveWindow -= length + padding;
    if (this.#receiveWindow < 0) {
      this.#host.streamError(this, errorCodes.flowControl);
      return;
    }
    if (this.#bodyLeft !== undefined) {
      this.#bodyLeft -= length;
      // 8.1.1: the body is longer than its content-length.
      if (this.#bodyLeft < 0) {
        this.#host.streamError(this, errorCodes.protocol);
        return;
      }
    }
    if (padding > 0) this.credit(padding);
    if (length > 0) this.receiver.body(bytes.subarray(start, end));
  }

  /** Handles END_STREAM from the peer. */
  halfClose(): void {
    if (this.closed) return;
    // 8.1.1: the body is shorter than its content-length.
    if (this.#bodyLeft !== undefined && this.#bodyLeft > 0) {
      this.#host.streamError(this, errorCodes.protocol);
      return;
    }
    this.isHalfClosed = true;
    this.receiver.halfClosed();
    if (!this.#host.isServer) this.abandon(errorCodes.none);
  }

  /** Permanently enlarges the receive window by `bytes`. */
  widen(bytes: number): void {
    if (this.isHalfClosed || this.closed) return;
    this.#receiveWindow += bytes;
    this.#host.output.windowUpdate(this.id, bytes);
  }

  /** Returns consumed bytes to the receive window. */
  credit(bytes: number): void {
    if (this.isHalfClosed || this.closed) return;
    this.#credited += bytes;
    // Batch window updates instead of sending one per frame.
    if (this.#credited < this.#host.streamWindow >> 1) return;
    let increment = this.#credited;
    this.#credited = 0;
    // The peer is using up its initial window, so try to enlarge it.
    if (this.widenedBy === 0 && this.mayWiden) {
      this.widenedBy = this.#host.widening();
      increment += this.widenedBy;
    }
    this.#receiveWindow += increment;
    this.#host.output.windowUpdate(this.id, increment);
  }
}

const noBytes = new Uint8Array(0);
const nobody: StreamReceiver = { body() {}, halfClosed() {}, over() {} };
