/**
 * One stream of a connection (RFC 9113, section 5): its state, its two windows, and what it has to send. It is over when the
 * answer is complete: for a server when it has been sent, and for a client when it has arrived.
 */

import type { Socket } from 'node:net';
import { errorCodes } from './frame.ts';
import type { HeaderBlock } from './hpack-encoder.ts';
import type { Output, SendingStream, Sent } from './output.ts';

/** Serves a stream, and is told what its client does. */
export interface StreamReceiver {
  /** Part of the body. Nobody else changes these bytes. Once they are used, call `credit`, so that the client may send more. */
  body(bytes: Buffer): void;
  /** The client sends no more. */
  halfClosed(): void;
  /** The stream is over: its last frame has left, or it was reset. Called once, and last. */
  over(code: number): void;
}

/** The connection of a stream, as its receiver knows it. */
export interface Session {
  readonly socket: Socket;
}

/** What a stream uses of its connection. */
export interface StreamHost {
  readonly output: Output;
  readonly isServer: boolean;
  /** What may be received ahead of a stream's reader at first. */
  readonly streamWindow: number;
  monotonicMs(): number;
  /** Bytes that a stream may receive ahead of its reader besides its first window, because its client is far away. 0: none now. */
  widening(): number;
  /**
   * Resets the stream because its client made a mistake on it (5.4.2). Each reset is counted. Otherwise a client could start any
   * number of calls in this way, because a stream that is reset makes room for another while its call continues (CVE-2025-8671).
   */
  streamError(stream: Http2Stream, code: number): void;
  /** The stream is over, and leaves its place to another. */
  forget(stream: Http2Stream): void;
}

/**
 * A stream moves when it has sent this much. Less does not count, so that nobody keeps an answer in memory by taking a byte of it now and
 * then.
 */
const movedBytes = 16 * 1024;

interface Piece {
  readonly bytes: Uint8Array;
  sent: number;
  readonly taken: (() => void) | undefined;
}

export class Http2Stream implements SendingStream {
  readonly id: number;
  /** What this server may send. Negative after the client has made its windows smaller. */
  sendWindow: number;
  /** What the client may send ahead of the reader besides the first window. */
  widenedBy = 0;
  /** The client sends no more. */
  isHalfClosed = false;
  /** Nothing is received or sent any more. */
  closed = false;
  /** Monotonic milliseconds at which the other side last made room for 16 KiB more. 0: it has not yet. */
  movedMs = 0;
  receiver: StreamReceiver = nobody;
  readonly #host: StreamHost;
  /** What the client may send before it hears of more room. */
  #receiveWindow: number;
  /** What the request's content-length leaves to come. `undefined`: it had none. */
  #bodyLeft: number | undefined;
  #heading: HeaderBlock | undefined;
  #headingEnds = false;
  #pieces: Piece[] | undefined;
  #trailers: HeaderBlock | 'none' | undefined;
  #credited = 0;
  /** Sent since `movedMs`. */
  #sentBytes = 0;

  /** `contentLength`: that of the request's body, if it says one. */
  constructor(host: StreamHost, id: number, sendWindow: number, contentLength: number | undefined) {
    this.#host = host;
    this.#receiveWindow = host.streamWindow;
    this.id = id;
    this.sendWindow = sendWindow;
    this.#bodyLeft = contentLength;
  }

  // ---- what it sends ----

  /** Sends a whole answer if all of it may leave now; false if not. The message gets its gRPC prefix. */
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

  /** Sends the first headers: of an answer, or of a client's request. */
  respond(heading: HeaderBlock, endStream: boolean): void {
    this.#heading = heading;
    this.#headingEnds = endStream;
    this.#send();
  }

  /** `taken` is called when the bytes are on their way, or will never be. */
  write(bytes: Uint8Array, taken?: () => void): void {
    if (this.closed) taken?.();
    else {
      this.#pieces ??= [];
      this.#pieces.push({ bytes, sent: 0, taken });
      this.#send();
    }
  }

  /** Ends the stream after what was written. */
  finish(trailers: HeaderBlock | 'none'): void {
    this.#trailers = trailers;
    this.#send();
  }

  /** Sends the next frame. */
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
        this.#pieces?.shift();
        if (output.isCongested && piece.taken !== undefined) output.onceTaken(piece.taken);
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
    // The answer is still to come.
    if (!this.#host.isServer) return;
    // 8.1: the answer is complete before the request is, so the client is asked to stop sending, without an error.
    if (!this.isHalfClosed) this.#host.output.reset(this.id, errorCodes.none);
    this.closed = true;
    this.#host.forget(this);
    this.#host.output.onceTaken(() => this.#over(errorCodes.none));
  }

  /** Resets the stream (5.4.2). The name is that of node:http2. */
  close(code: number = errorCodes.none): void {
    if (this.closed) return;
    this.#host.output.reset(this.id, code);
    this.abandon(code);
  }

  /** As `CallStream` asks. */
  get writableEnded(): boolean {
    return this.closed;
  }

  /** The client has reset the stream, or the connection is gone: nothing more is sent. */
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

  // ---- what it receives ----

  /** DATA of this stream: the part of `bytes` from `start` to `end`, and so much padding (6.1). */
  receive(bytes: Buffer, start: number, end: number, padding: number): void {
    const length = end - start;
    this.#receiveWindow -= length + padding;
    if (this.#receiveWindow < 0) {
      this.#host.streamError(this, errorCodes.flowControl);
      return;
    }
    if (this.#bodyLeft !== undefined) {
      this.#bodyLeft -= length;
      // 8.1.1: a body that is longer than announced.
      if (this.#bodyLeft < 0) {
        this.#host.streamError(this, errorCodes.protocol);
        return;
      }
    }
    if (padding > 0) this.credit(padding);
    if (length > 0) this.receiver.body(bytes.subarray(start, end));
  }

  /** The client sends no more. */
  halfClose(): void {
    if (this.closed) return;
    // 8.1.1: a body that is shorter than announced.
    if (this.#bodyLeft !== undefined && this.#bodyLeft > 0) {
      this.#host.streamError(this, errorCodes.protocol);
      return;
    }
    this.isHalfClosed = true;
    this.receiver.halfClosed();
    if (!this.#host.isServer) this.abandon(errorCodes.none);
  }

  /** So many bytes have been used, and the client may send as many more. */
  credit(bytes: number): void {
    if (this.isHalfClosed || this.closed) return;
    this.#credited += bytes;
    // The other side hears of more room in large steps, and not after each frame.
    if (this.#credited < this.#host.streamWindow >> 1) return;
    let increment = this.#credited;
    this.#credited = 0;
    // The client has more to send than fits into its first window.
    if (this.widenedBy === 0) {
      this.widenedBy = this.#host.widening();
      increment += this.widenedBy;
    }
    this.#receiveWindow += increment;
    this.#host.output.windowUpdate(this.id, increment);
  }
}

const noBytes = new Uint8Array(0);
const nobody: StreamReceiver = { body() {}, halfClosed() {}, over() {} };
