/**
 * The parts of an HTTP/2 connection (RFC 9113) that clients and servers share. The connection runs directly on a socket, because
 * node:http2 uses 30 us of CPU per unary call, which is most of the cost of a small read (ADR 21). Server push and priorities are
 * omitted, because gRPC uses neither.
 *
 * Every resource that the peer can consume is bounded: header blocks (`header-block.ts`), open streams, buffered output
 * (`output.ts`), unread input (`receive-window.ts`) and control frames (`flood-guard.ts`). Numbers in comments refer to sections of
 * the RFC.
 */

import type { Socket } from 'node:net';
import type { UploadBudget } from '../core/admission/upload-window.ts';
import { RenewedMap } from '../core/renewed-map.ts';
import type { Env } from '../env/env.ts';
import { ConnectionLife, type LifeOptions } from './connection-life.ts';
import { FloodGuard } from './flood-guard.ts';
import {
  ConnectionError,
  errorCodes,
  FrameReader,
  flags,
  frameTypes,
  initialWindow,
  preface,
  protocolError,
  settings,
  sizeError,
  frameBytesMax as usualFrameBytesMax,
  windowMax,
  withoutPadding,
} from './frame.ts';
import { type HeaderBlockHead, HeaderBlockReader } from './header-block.ts';
import { HpackDecoder, listBytesMax } from './hpack-decoder.ts';
import { type FlushLater, Output } from './output.ts';
import { readSettings } from './peer-settings.ts';
import { connectionWindow, ReceiveWindow } from './receive-window.ts';
import type { Http2Stream, Session, StreamHost } from './stream.ts';

export interface ConnectionOptions extends LifeOptions {
  readonly streamsMax: number;
  /** The initial receive window of each stream. Defaults to the RFC's 65,535 bytes. */
  readonly streamWindow?: number;
  /** The maximum size of a received frame. Defaults to the RFC's 16 KiB. */
  readonly frameBytesMax?: number;
}

export interface ConnectionDependencies {
  readonly env: Env;
  readonly socket: Socket;
  /** Shared by all connections. */
  readonly uploads: UploadBudget;
  /** Asks long-lived streams to finish when the connection reaches its maximum age. */
  readonly endStreams?: () => void;
  /** Schedules socket writes. By default, frames are batched until the end of the tick. */
  readonly flushLater?: FlushLater;
}

/** A WINDOW_UPDATE with a smaller increment counts toward the control frame limit. */
const smallIncrement = 1_024;
/** How long to wait for the peer to close the connection after all output is flushed. */
const lingerMs = 1_000;

export abstract class Connection implements StreamHost, Session {
  readonly output: Output;
  readonly socket: Socket;
  readonly isServer: boolean;
  readonly streamWindow: number;
  /** True once the peer has sent its initial SETTINGS. */
  isEstablished = false;
  /** A description of the peer's error, if any. */
  fault: string | undefined;
  protected readonly env: Env;
  protected readonly decoder: HpackDecoder = new HpackDecoder();
  protected readonly streams: RenewedMap<number, Http2Stream> = new RenewedMap<number, Http2Stream>();
  protected readonly guard: FloodGuard;
  protected readonly life: ConnectionLife;
  /** The arrival time of the chunk being parsed. */
  protected nowMs: number;
  /** The initial send window of each stream. */
  protected sendWindow: number = initialWindow;
  protected lastStreamId = 0;
  /** The last stream ID announced in the final GOAWAY. */
  protected servedUntil: number = Number.POSITIVE_INFINITY;
  protected isOver = false;
  readonly #ageGraceMs: number;
  readonly #reader: FrameReader;
  readonly #blocks = new HeaderBlockReader((block, bytes, start, end) =>
    this.headerBlock(block, bytes, start, end),
  );
  readonly #window: ReceiveWindow;

  protected constructor(
    {
      env,
      socket,
      uploads,
      endStreams = () => {},
      flushLater = env.timers.endOfTick.bind(env.timers),
    }: ConnectionDependencies,
    options: ConnectionOptions,
    side: 'server' | 'client',
  ) {
    const { streamsMax, streamWindow = initialWindow, frameBytesMax = usualFrameBytesMax } = options;
    this.env = env;
    this.socket = socket;
    this.isServer = side === 'server';
    this.streamWindow = streamWindow;
    this.#ageGraceMs = options.ageGraceMs;
    this.nowMs = env.clock.monotonicMs();
    this.#window = new ReceiveWindow(uploads, this.nowMs);
    this.guard = new FloodGuard(this.nowMs);
    this.#reader = new FrameReader(
      (type, frameFlags, id, bytes, start, end) => this.#frame(type, frameFlags, id, bytes, start, end),
      { hasPreface: this.isServer, frameBytesMax },
    );
    this.output = new Output({ socket, flushLater, guard: this.guard });
    this.life = new ConnectionLife(
      {
        env,
        ping: (data) => this.output.ping(data, false),
        shutdown: (reason) => this.shutdown(reason),
        endStreams,
        destroy: (reason) => void socket.destroy(new Error(reason)),
      },
      options,
    );
    socket.on('data', (chunk: Buffer) => this.#receive(chunk));
    socket.on('end', () => {
      this.#gone();
      // The peer has closed its side, so unsent data can be discarded.
      this.env.timers.after(lingerMs, () => socket.destroy());
    });
    socket.on('close', () => this.#gone());
    this.#sendHandshake(streamsMax, frameBytesMax);
  }

  #sendHandshake(streamsMax: number, frameBytesMax: number): void {
    if (!this.isServer) this.socket.write(preface);
    this.output.settings([
      this.isServer ? [settings.maxConcurrentStreams, streamsMax] : [settings.enablePush, 0],
      [settings.maxHeaderListSize, listBytesMax],
      ...(this.streamWindow === initialWindow
        ? []
        : ([[settings.initialWindowSize, this.streamWindow]] as const)),
      ...(frameBytesMax === usualFrameBytesMax ? [] : ([[settings.maxFrameSize, frameBytesMax]] as const)),
    ]);
    this.output.windowUpdate(0, connectionWindow - initialWindow);
  }

  /** Closes the connection after its streams finish. */
  abstract shutdown(reason: string): void;

  /** Handles request headers, response headers or trailers. */
  protected abstract headerBlock(block: HeaderBlockHead, bytes: Buffer, start: number, end: number): void;

  /** Handles GOAWAY (6.8). The peer has not processed any stream after `lastStreamId`. */
  protected abstract goneAway(lastStreamId: number, code: number): void;

  protected end(): void {
    if (this.isOver) return;
    this.isOver = true;
    this.#reader.stop();
    this.life.stop();
    this.output.flush();
    const { timers } = this.env;
    const destroy = (): void => void this.socket.destroy();
    // Destroying the socket now would send a TCP reset, and the peer might lose the last frames.
    this.socket.end(() => timers.after(lingerMs, destroy));
    timers.after(this.#ageGraceMs, destroy);
  }

  #gone(): void {
    this.isOver = true;
    this.#reader.stop();
    this.life.stop();
    for (const stream of [...this.streams.values()]) stream.abandon(errorCodes.cancel);
    this.output.drop();
  }

  /** Closes the connection with a connection error (5.4.1). */
  #fail({ code, message }: ConnectionError): void {
    if (this.isOver) return;
    this.fault ??= message;
    // 6.8: the last stream ID in a GOAWAY must never increase.
    this.output.goaway(this.isServer ? Math.min(this.lastStreamId, this.servedUntil) : 0, code, message);
    for (const stream of [...this.streams.values()]) stream.abandon(code);
    this.end();
  }

  // ---- StreamHost ----

  forget(stream: Http2Stream): void {
    this.output.forget(stream);
    this.streams.delete(stream.id);
    this.#window.narrow(stream.widenedBy);
    if (this.streams.size > 0) return;
    this.life.idle();
    this.endIfDone();
  }

  /** Called when the last stream closes. */
  protected endIfDone(): void {}

  streamError(stream: Http2Stream, code: number): void {
    this.guard.streamError(this.nowMs);
    stream.close(code);
  }

  monotonicMs(): number {
    return this.env.clock.monotonicMs();
  }

  widening(): number {
    return this.#window.widening();
  }

  // ---- incoming frames ----

  #receive(chunk: Buffer): void {
    if (this.isOver) return;
    this.nowMs = this.env.clock.monotonicMs();
    this.life.active(this.nowMs);
    try {
      this.#reader.read(chunk);
    } catch (error) {
      if (!(error instanceof ConnectionError)) throw error;
      this.#fail(error);
      return;
    }
    const pauseMs = this.guard.pauseMs(this.nowMs);
    if (pauseMs === 0) return;
    this.socket.pause();
    this.env.timers.after(pauseMs, () => this.socket.resume());
  }

  #frame(type: number, frameFlags: number, id: number, bytes: Buffer, start: number, end: number): void {
    const { openStreamId } = this.#blocks;
    if (openStreamId !== undefined && (type !== frameTypes.continuation || id !== openStreamId)) {
      throw protocolError('a header block was interrupted');
    }
    if (!this.isEstablished) {
      if (type !== frameTypes.settings || (frameFlags & flags.ack) !== 0) {
        throw protocolError('the first frame must be SETTINGS');
      }
      this.isEstablished = true;
    }
    switch (type) {
      case frameTypes.data:
        this.#data(frameFlags, id, bytes, start, end);
        break;
      case frameTypes.headers:
        this.#blocks.headers(frameFlags, id, bytes, start, end);
        break;
      case frameTypes.priority:
        this.#priority(id, bytes, start, end);
        break;
      case frameTypes.reset:
        this.#reset(id, bytes, start, end);
        break;
      case frameTypes.settings:
        this.#settings(frameFlags, id, bytes, start, end);
        break;
      case frameTypes.pushPromise:
        throw protocolError('PUSH_PROMISE is not allowed');
      case frameTypes.ping:
        this.#ping(frameFlags, id, bytes, start, end);
        break;
      case frameTypes.goaway:
        this.#goaway(id, bytes, start, end);
        break;
      case frameTypes.windowUpdate:
        this.#windowUpdate(id, bytes, start, end);
        break;
      case frameTypes.continuation:
        this.#blocks.continuation(frameFlags, bytes.subarray(start, end));
        break;
      default:
        // 4.1: unknown types are ignored.
        this.guard.idleFrame(this.nowMs);
    }
  }

  /** Handles a DATA frame (6.1). */
  #data(frameFlags: number, id: number, bytes: Buffer, start: number, end: number): void {
    const length = end - start;
    const increment = this.#window.received(length, this.nowMs);
    if (increment > 0) this.output.windowUpdate(0, increment);
    const body = withoutPadding(frameFlags, id, bytes, start, end);
    const stream = this.streamOf(id);
    if (stream === undefined) return;
    const bodyBytes = body.end - body.start;
    const endStream = (frameFlags & flags.endStream) !== 0;
    if (bodyBytes > 0) this.guard.data();
    else if (!endStream) this.guard.idleFrame(this.nowMs);
    stream.receive(bytes, body.start, body.end, length - bodyBytes);
    if (endStream) stream.halfClose();
  }

  /** Handles a PRIORITY frame (6.3). */
  #priority(id: number, bytes: Buffer, start: number, end: number): void {
    if (id === 0) throw protocolError('PRIORITY on stream 0');
    if (end - start !== 5) throw sizeError('PRIORITY');
    if ((bytes.readUInt32BE(start) & windowMax) === id) {
      throw protocolError('a stream cannot depend on itself');
    }
    this.guard.idleFrame(this.nowMs);
  }

  /** Handles an RST_STREAM frame (6.4). */
  #reset(id: number, bytes: Buffer, start: number, end: number): void {
    if (end - start !== 4) throw sizeError('RST_STREAM');
    if (id === 0 || this.#isIdle(id)) throw protocolError('RST_STREAM on an idle stream');
    const stream = this.streams.get(id);
    if (stream === undefined) {
      this.guard.lateFrame(this.nowMs);
      return;
    }
    this.guard.cancellation(this.nowMs);
    stream.isHalfClosed = true;
    stream.abandon(bytes.readUInt32BE(start));
  }

  /** Handles a SETTINGS frame (6.5). */
  #settings(frameFlags: number, id: number, bytes: Buffer, start: number, end: number): void {
    if (id !== 0) throw protocolError('SETTINGS must be sent on stream 0');
    if ((frameFlags & flags.ack) !== 0) {
      if (end > start) throw sizeError('SETTINGS');
      this.#window.acknowledged(this.nowMs);
      return;
    }
    this.guard.idleFrame(this.nowMs);
    const asked = readSettings(bytes, start, end);
    if (asked.headerTableBytes !== undefined) this.output.limitHeaderTable(asked.headerTableBytes);
    if (asked.frameBytesMax !== undefined) this.output.frameBytesMax = asked.frameBytesMax;
    // 6.5.3: the peer applies its new window size only after it reads the acknowledgment. Send the acknowledgment before any DATA
    // that relies on the new size.
    this.output.settingsAck();
    if (asked.initialWindow !== undefined) this.#resizeWindows(asked.initialWindow);
  }

  /** Adjusts every stream's window by the same amount. A window may become negative (6.9.2). */
  #resizeWindows(window: number): void {
    const change = window - this.sendWindow;
    this.sendWindow = window;
    for (const stream of this.streams.values()) {
      if (stream.sendWindow + change > windowMax) throw windowTooLarge();
      this.#widen(stream, change);
    }
  }

  #widen(stream: Http2Stream, increment: number): void {
    stream.sendWindow += increment;
    if (increment > 0 && stream.sendWindow > 0) this.output.send(stream);
  }

  /** Handles a PING frame (6.7). */
  #ping(frameFlags: number, id: number, bytes: Buffer, start: number, end: number): void {
    if (id !== 0) throw protocolError('PING must be sent on stream 0');
    if (end - start !== 8) throw sizeError('PING');
    this.guard.idleFrame(this.nowMs);
    const data = bytes.subarray(start, end);
    if ((frameFlags & flags.ack) === 0) this.output.ping(data, true);
    else this.life.answered(data);
  }

  /** Handles a GOAWAY frame (6.8). */
  #goaway(id: number, bytes: Buffer, start: number, end: number): void {
    if (id !== 0) throw protocolError('GOAWAY must be sent on stream 0');
    if (end - start < 8) throw sizeError('GOAWAY');
    this.goneAway(bytes.readUInt32BE(start) & windowMax, bytes.readUInt32BE(start + 4));
  }

  /** Handles a WINDOW_UPDATE frame (6.9). */
  #windowUpdate(id: number, bytes: Buffer, start: number, end: number): void {
    if (end - start !== 4) throw sizeError('WINDOW_UPDATE');
    const increment = bytes.readUInt32BE(start) & windowMax;
    if (id === 0) {
      if (increment === 0) throw protocolError('WINDOW_UPDATE with an increment of 0');
      this.output.sendWindow += increment;
      if (this.output.sendWindow > windowMax) throw windowTooLarge();
      // Rate-limit tiny updates. Each one triggers a scan of all blocked streams, so a flood of them could exhaust the CPU.
      if (increment < smallIncrement) this.guard.idleFrame(this.nowMs);
      this.output.resume();
      return;
    }
    if (this.#isIdle(id)) throw protocolError('WINDOW_UPDATE on an idle stream');
    const stream = this.streams.get(id);
    if (stream === undefined) return;
    if (increment === 0) this.streamError(stream, errorCodes.protocol);
    else if (stream.sendWindow + increment > windowMax) {
      this.streamError(stream, errorCodes.flowControl);
    } else this.#widen(stream, increment);
  }

  // ---- stream states ----

  #isIdle(id: number): boolean {
    return id > this.lastStreamId || (id & 1) === 0;
  }

  /**
   * Returns the stream that a DATA or trailers frame belongs to. Returns undefined if the frame must be ignored, or if it caused
   * the stream to be reset (5.1).
   */
  protected streamOf(id: number): Http2Stream | undefined {
    const stream = this.streams.get(id);
    if (stream?.isHalfClosed === false) return stream;
    if (this.#isIdle(id)) throw protocolError('frame received on an idle stream');
    // A frame for a closed stream is ignored, whichever side closed it. For example, grpc-java can send a queued request after it
    // has reset the stream.
    if (stream === undefined) this.guard.lateFrame(this.nowMs);
    else this.streamError(stream, errorCodes.streamClosed);
    return undefined;
  }
}

/** Returns the error for a flow control window that exceeds the maximum (6.9.1 and 6.9.2). */
function windowTooLarge(): ConnectionError {
  return new ConnectionError(errorCodes.flowControl, 'flow control window is too large');
}
