/**
 * One end of a simulated TCP connection. Frames arrive whole and in order, with head-of-line blocking, or the stream breaks. Each
 * end notices a break at its own time, possibly only when its keepalive fails.
 */

import { crc32 } from 'node:zlib';
import { assert } from '../../../src/core/assert.ts';
import { type FrameStream, NetworkError, type NetworkErrorCode } from '../../../src/env/network.ts';
import type { EventOwner, SimulatedEvent } from '../kernel/scheduler.ts';
import { concerning } from '../kernel/trace.ts';
import type { SimulatedConnection } from './simulated-connection.ts';
import { type SimulatedLink, travelText } from './simulated-link.ts';
import { eventKind } from './world.ts';

/** Matches src/peer-link/grpc-network.ts. */
const frameBytesMax = 16 * 1024 * 1024;
const closeGraceMicros = 1_000_000;
/** Pings are sent every 10 s and time out after 5 s, so detection takes 5 to 15 s. */
const keepaliveMicros = { least: 5_000_000, most: 15_000_000 };
/** The extra delay of frames in flight on a connection that was cut. */
const stragglerMicros = 1_000_000;
/** The TCP retransmission interval after some backoff. */
const repeatMicros = 2_000_000;

type Item =
  | {
      readonly kind: 'frame';
      readonly frame: Uint8Array;
      readonly message: number;
      event?: SimulatedEvent;
      /** The send time, for the trace. */
      readonly sentMicros: number;
      late?: string | undefined;
    }
  /** A graceful close. */
  | { readonly kind: 'end'; event?: SimulatedEvent }
  /** A reset, after which the receiver gets nothing more. */
  | { readonly kind: 'break'; readonly message: string; event?: SimulatedEvent };

export class StreamEnd implements FrameStream {
  /** The outgoing link. */
  readonly link: SimulatedLink;
  /** The process that holds this end, or `undefined` until it is accepted. */
  owner: EventOwner | undefined;
  other!: StreamEnd;
  accepted: boolean;
  finished = false;
  readonly #connection: SimulatedConnection;
  /** Items queued because the link is blocked or the connection isn't established. */
  #waiting: Item[] = [];
  /** Items in flight, in order. Each has one event. */
  #travelling: Item[] = [];
  #lastArrivalMicros = 0;
  readonly #arrived: Item[] = [];
  readonly #drainListeners: (() => void)[] = [];
  readonly #closeListeners: ((error: NetworkError | undefined) => void)[] = [];
  #frameListener: ((frame: Uint8Array) => void) | undefined;
  #pendingBytes = 0;
  #held = false;
  #closing = false;
  /** True once the outgoing direction is closed. Further data is discarded. */
  #ended = false;
  /** Set if the other end vanished silently. From this time on, sending reveals that. */
  #unawareUntilMicros: number | undefined;
  /** True while TCP retransmits data to a vanished peer. */
  #repeating = false;

  constructor(connection: SimulatedConnection, link: SimulatedLink, owner: EventOwner | undefined) {
    this.#connection = connection;
    this.link = link;
    this.owner = owner;
    this.accepted = owner !== undefined;
  }

  send(frame: Uint8Array): boolean {
    if (this.#closing || this.finished || this.owner?.state === 'halted') return false;
    if (frame.byteLength > frameBytesMax) {
      const message = `a frame of ${frame.byteLength} bytes exceeds the limit of ${frameBytesMax}`;
      this.fail('frame-too-large', message);
      this.breakPipe(message);
      return false;
    }
    const { world, nextMessage } = this.#connection.context;
    const item: Item = {
      kind: 'frame',
      frame,
      message: nextMessage(),
      sentMicros: world.scheduler.nowMicros,
    };
    this.#pendingBytes += frame.byteLength;
    this.#traceFrame(item, 'sent');
    if (this.#unawareUntilMicros !== undefined) {
      this.#repeating = true;
      this.#findOut(0);
    }
    if (this.#connection.established && this.link.breaks()) {
      this.#traceFrame(item, 'lost');
      this.#connection.cut('connection reset by peer');
    } else this.#push(item);
    if (this.#pendingBytes > this.link.sendBytesMax) this.#held = true;
    return !this.#held;
  }

  /** True if any data or the close is still queued. */
  get hasUnsent(): boolean {
    return this.#waiting.length > 0;
  }

  onFrame(listener: (frame: Uint8Array) => void): void {
    assert(this.#frameListener === undefined, 'a frame stream has one frame listener');
    this.#frameListener = listener;
    if (this.#arrived.length > 0) this.#soon(() => this.pump());
  }

  onDrain(listener: () => void): void {
    this.#drainListeners.push(listener);
  }

  onClose(listener: (error: NetworkError | undefined) => void): void {
    this.#closeListeners.push(listener);
  }

  close(): void {
    if (this.#closing || this.finished || this.owner?.state === 'halted') return;
    this.#closing = true;
    this.#push({ kind: 'end' });
    this.#soon(() => this.#finish(undefined));
    if (this.#waiting.length === 0) return;
    this.#connection.later(closeGraceMicros, this.#connection.context.wire, eventKind.stream, () => {
      // Discard data that couldn't be sent in time. The other end detects that on its own.
      if (this.#waiting.length === 0) return;
      this.#dropWaiting();
      this.#ended = true;
      this.other.loseTouch(0);
    });
  }

  /** Breaks only this end. */
  fail(code: NetworkErrorCode, message: string): void {
    if (this.finished) return;
    this.#soon(() => this.#finish(new NetworkError(code, message)));
  }

  /** Handles the death of this end's process. If `silently`, the machine sends no reset. */
  die(silently: boolean): void {
    const wasClosing = this.#closing;
    const wasFinished = this.finished;
    this.finished = true;
    this.#discardIncoming();
    if (wasFinished || wasClosing || !this.#connection.established) {
      // A machine that is still up delivers the data of a closed stream.
      if (silently || !wasClosing) this.#dropWaiting();
      this.#overIfFinished();
      return;
    }
    this.#connection.trace(this, silently ? 'vanished' : 'died');
    if (silently) {
      this.#dropWaiting();
      this.#ended = true;
      this.other.loseTouch(0);
    } else this.breakPipe(`connection reset: ${this.link.from} ended`);
    this.#overIfFinished();
  }

  /** Sends a reset to the other end, after a random prefix of the data in flight. */
  breakPipe(message: string): void {
    if (this.#ended) return;
    const { random } = this.link;
    if (random.percent(50)) {
      this.#dropWaiting();
      const kept = random.below(this.#travelling.length + 1);
      for (const item of this.#travelling.splice(kept)) this.#drop(item);
      this.#lastArrivalMicros = this.#travelling.at(-1)?.event?.atMicros ?? 0;
    }
    if (this.other.owner === undefined) return;
    this.#push({ kind: 'break', message });
    this.#ended = true;
  }

  /**
   * Handles the silent loss of the other end. This end notices when its keepalive fails, or shortly after it sends, though sending
   * reveals nothing for the first `micros`.
   */
  loseTouch(micros: number): void {
    if (this.finished || this.#unawareUntilMicros !== undefined) return;
    const { wire, world } = this.#connection.context;
    this.#unawareUntilMicros = world.scheduler.nowMicros + micros;
    const { least, most } = keepaliveMicros;
    this.#connection.later(this.link.random.between(least, most), wire, eventKind.stream, () =>
      this.fail('reset', `${this.link.to} did not respond to a ping`),
    );
  }

  /** Handles a reopened link. If the other end is gone, its machine resets the retransmissions. */
  noticeReturn(): void {
    if (this.#repeating) this.#findOut(this.link.random.below(repeatMicros));
  }

  /** Delays the frames in flight. */
  delayTravelling(): void {
    const { scheduler } = this.#connection.context.world;
    const late = this.link.random.below(stragglerMicros);
    for (const item of this.#travelling) {
      const { event } = item;
      if (event === undefined) continue;
      scheduler.cancel(event);
      this.#launch(item, event.atMicros + late);
    }
  }

  /** Sends the queued items after `micros`, if the link is open. */
  release(micros: number): void {
    if (!this.#connection.established || this.link.blocked || this.#waiting.length === 0) return;
    const waiting = this.#waiting;
    this.#waiting = [];
    const { scheduler } = this.#connection.context.world;
    this.#lastArrivalMicros = Math.max(this.#lastArrivalMicros, scheduler.nowMicros + micros);
    for (const item of waiting) this.#travel(item);
  }

  /** Delivers the received frames, if there is a listener. */
  pump(): void {
    if (!this.accepted) return;
    for (let next = this.#arrived[0]; next !== undefined; next = this.#arrived[0]) {
      if (this.finished) return;
      if (next.kind === 'end') {
        this.#arrived.length = 0;
        this.#finish(undefined);
        return;
      }
      if (next.kind === 'break' || this.#frameListener === undefined) return;
      this.#arrived.shift();
      this.other.#taken(next.frame.byteLength);
      if (!this.#closing) this.#frameListener(next.frame);
    }
  }

  #push(item: Item): void {
    // A finished end accepts no more data.
    if (this.#ended || (this.other.finished && this.other.owner !== undefined))
      this.#traceFrame(item, 'lost');
    else if (!this.#connection.established || this.link.blocked || this.#waiting.length > 0)
      this.#waiting.push(item);
    else this.#travel(item);
  }

  #travel(item: Item): void {
    const { scheduler } = this.#connection.context.world;
    const bytes = item.kind === 'frame' ? item.frame.byteLength : 0;
    const ownMicros = scheduler.nowMicros + this.link.delayMicros(bytes);
    // Head-of-line blocking.
    const atMicros = Math.max(ownMicros, this.#lastArrivalMicros);
    if (item.kind === 'frame') {
      const { late } = this.link;
      if (item.sentMicros < scheduler.nowMicros) item.late = 'waited for the link';
      else item.late = atMicros > ownMicros ? 'behind a late frame' : late;
    }
    this.#lastArrivalMicros = atMicros;
    this.#travelling.push(item);
    this.#launch(item, atMicros);
  }

  #launch(item: Item, atMicros: number): void {
    const { world, wire } = this.#connection.context;
    this.#lastArrivalMicros = Math.max(this.#lastArrivalMicros, atMicros);
    const kind = item.kind === 'frame' ? eventKind.frame : eventKind.stream;
    // Items arrive in send order, regardless of the order of their events.
    item.event = world.scheduler.at(atMicros, this.other.owner ?? wire, kind, () => {
      const first = this.#travelling.shift();
      if (first !== undefined) this.other.#arrive(first);
    });
  }

  #arrive(item: Item): void {
    if (item.kind === 'frame') {
      if (this.finished || this.#closing) {
        this.other.#traceFrame(item, 'lost');
        return;
      }
      this.#connection.context.world.scheduler.mix(crc32(item.frame));
      this.other.#traceFrame(item, 'arrived');
    } else if (this.finished) return;
    if (item.kind === 'break') {
      this.#arrived.length = 0;
      this.#finish(new NetworkError('reset', item.message));
      return;
    }
    this.#arrived.push(item);
    this.pump();
  }

  #taken(bytes: number): void {
    this.#pendingBytes -= bytes;
    if (!this.#held || this.#pendingBytes > this.link.sendBytesMax / 2) return;
    this.#held = false;
    const { owner } = this;
    if (owner === undefined || this.finished) return;
    this.#connection.later(this.other.link.delayMicros(0), owner, eventKind.stream, () => {
      if (this.#closing || this.finished) return;
      for (const listener of this.#drainListeners) listener();
    });
  }

  /** Handles data sent to a vanished end, whose machine responds with a reset if it can. */
  #findOut(afterMicros: number): void {
    const { world, isUp } = this.#connection.context;
    const { nowMicros } = world.scheduler;
    const { owner, other, link } = this;
    if (owner === undefined || this.#connection.isBlocked || !isUp(link.to)) return;
    if (this.#unawareUntilMicros === undefined || nowMicros < this.#unawareUntilMicros) return;
    this.#unawareUntilMicros = Number.POSITIVE_INFINITY;
    const micros = afterMicros + link.delayMicros(0) + other.link.delayMicros(0);
    this.#connection.later(micros, owner, eventKind.stream, () =>
      this.#finish(new NetworkError('reset', `${link.to} does not know this connection`)),
    );
  }

  #finish(error: NetworkError | undefined): void {
    if (this.finished) return;
    this.finished = true;
    this.#discardIncoming();
    this.#connection.trace(this, this.#closing || error === undefined ? 'closed' : error.message);
    // An end that failed locally stops sending and responding.
    if (!this.#closing) {
      this.#dropWaiting();
      this.#ended = true;
      // The reset for the other end may just have been dropped.
      if (this.#travelling.every(({ kind }) => kind === 'frame')) this.other.loseTouch(0);
    }
    this.#overIfFinished();
    for (const listener of this.#closeListeners) listener(this.#closing ? undefined : error);
  }

  #overIfFinished(): void {
    if (this.finished && (this.other.finished || this.other.owner === undefined))
      this.#connection.context.over(this.#connection);
  }

  #discardIncoming(): void {
    const { other } = this;
    for (const item of other.#travelling.splice(0)) other.#drop(item);
  }

  #dropWaiting(): void {
    for (const item of this.#waiting) this.#traceFrame(item, 'lost');
    this.#waiting = [];
  }

  #drop(item: Item): void {
    if (item.event !== undefined) this.#connection.context.world.scheduler.cancel(item.event);
    this.#traceFrame(item, 'lost');
  }

  #soon(task: () => void): void {
    if (this.owner !== undefined) this.#connection.later(0, this.owner, eventKind.stream, task);
  }

  /** Must be called on the sending end. */
  #traceFrame(item: Item, direction: 'sent' | 'arrived' | 'lost'): void {
    const { trace, scheduler } = this.#connection.context.world;
    const { names } = this.#connection;
    if (trace === undefined || names === undefined || item.kind !== 'frame') return;
    const { from, to } = this.link;
    const { text, keys } = names.describe(
      item.frame,
      this === this.#connection.dialling ? 'request' : 'reply',
    );
    const tookMicros = scheduler.nowMicros - item.sentMicros;
    const isLate = direction === 'arrived' && item.late !== undefined && tookMicros > this.link.usualMicros;
    trace.add({
      atMicros: scheduler.nowMicros,
      kind: 'frame',
      at: direction === 'sent' ? from : to,
      peer: direction === 'sent' ? to : from,
      message: item.message,
      direction,
      ...concerning(keys),
      text: isLate ? `${text}, ${travelText(tookMicros, item.late)}` : text,
    });
  }
}
