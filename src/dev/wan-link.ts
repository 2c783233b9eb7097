/** One direction of a simulated wide-area link, and the flow of a connection's bytes across it. */

import type { Socket } from 'node:net';

/** A flow stops reading when this many bytes are waiting to be sent, as a full send buffer would make it. */
const waitingBytesMax = 64 * 1024;
/** Like a TCP window, this limits the bytes that are sent but not delivered. */
const flyingBytesMax = 32 * 1024 * 1024;
/** On a limited link, flows take turns of this length, so that a bulk transfer can't starve heartbeats. */
const sliceMs = 4;
const sliceBytesMin = 1500;
/** A limited link may catch up on this much idle time, because timers fire late. */
const burstMs = 20;

/** All connections from one region to another share this link's delay, bandwidth and cuts. */
export class WanLink {
  /** The one-way delay. */
  delayMs = 0;
  bytesPerSecond: number = Number.POSITIVE_INFINITY;
  /** The number of bytes delivered so far. */
  bytes = 0;
  #isCut = false;
  #busyUntilMs = 0;
  readonly #onHeal = new Set<() => void>();

  get isCut(): boolean {
    return this.#isCut;
  }

  /** Stalls all traffic. The link loses no bytes, and neither end is told. */
  cut(): void {
    this.#isCut = true;
  }

  heal(): void {
    this.#isCut = false;
    for (const listener of [...this.#onHeal]) listener();
  }

  /** Returns a function that removes the listener. */
  onHeal(listener: () => void): () => void {
    this.#onHeal.add(listener);
    return () => this.#onHeal.delete(listener);
  }

  /** Reserves bandwidth, and returns the time when the last byte will have been sent. */
  reserve(bytes: number, nowMs: number): number {
    if (this.bytesPerSecond === Number.POSITIVE_INFINITY) return nowMs;
    this.#busyUntilMs = Math.max(this.#busyUntilMs, nowMs - burstMs) + (bytes * 1000) / this.bytesPerSecond;
    return Math.max(this.#busyUntilMs, nowMs);
  }

  /** Writes bytes that have crossed the link to their receiver. */
  deliver(bytes: Buffer, to: Socket, _from: Socket): void {
    this.bytes += bytes.length;
    to.write(bytes);
  }
}

/** The end of a stream crosses the link like data, so a cut hides that the sender has gone. */
type Piece = Buffer | 'end' | 'close';

/** Carries the bytes of `from` to `to`, in order. */
export class Flow {
  readonly #from: Socket;
  readonly #to: Socket;
  readonly #link: WanLink;
  readonly #stopFollowing: () => void;
  readonly #waiting: Piece[] = [];
  readonly #flying: { readonly piece: Piece; readonly dueMs: number }[] = [];
  #waitingBytes = 0;
  #flyingBytes = 0;
  #sentUntilMs = 0;
  #wake: { readonly timer: NodeJS.Timeout; readonly atMs: number } | undefined;

  constructor(from: Socket, to: Socket, link: WanLink) {
    this.#from = from;
    this.#to = to;
    this.#link = link;
    const advance = (): void => this.#advance();
    this.#stopFollowing = link.onHeal(advance);
    to.on('drain', advance).on('close', advance);
    from.on('data', (bytes: Buffer) => this.#accept(bytes));
    from.on('end', () => this.#accept('end')).on('close', () => this.#accept('close'));
  }

  #accept(piece: Piece): void {
    this.#waiting.push(piece);
    this.#waitingBytes += sizeOf(piece);
    this.#advance();
  }

  #advance(): void {
    if (this.#to.destroyed) {
      this.#discard();
      return;
    }
    if (!this.#link.isCut) {
      const nowMs = performance.now();
      this.#deliver(nowMs);
      this.#send(nowMs);
      this.#deliver(nowMs);
      const sendMs = this.#canSend ? this.#sentUntilMs : undefined;
      const deliverMs = this.#to.writableNeedDrain ? undefined : this.#flying[0]?.dueMs;
      this.#wakeAt(Math.min(sendMs ?? Infinity, deliverMs ?? Infinity), nowMs);
    }
    if (this.#waitingBytes >= waitingBytesMax) this.#from.pause();
    else this.#from.resume();
  }

  get #canSend(): boolean {
    return this.#waiting.length > 0 && this.#flyingBytes < flyingBytesMax;
  }

  #send(nowMs: number): void {
    const link = this.#link;
    const sliceBytes = Math.max(sliceBytesMin, Math.floor((link.bytesPerSecond * sliceMs) / 1000));
    while (this.#canSend && this.#sentUntilMs <= nowMs) {
      let piece = this.#waiting.shift() as Piece;
      if (typeof piece !== 'string' && piece.length > sliceBytes) {
        this.#waiting.unshift(piece.subarray(sliceBytes));
        piece = piece.subarray(0, sliceBytes);
      }
      const bytes = sizeOf(piece);
      this.#waitingBytes -= bytes;
      this.#flyingBytes += bytes;
      this.#sentUntilMs = link.reserve(bytes, nowMs);
      this.#flying.push({ piece, dueMs: this.#sentUntilMs + link.delayMs });
    }
  }

  #deliver(nowMs: number): void {
    const to = this.#to;
    for (let next = this.#flying[0]; next !== undefined; next = this.#flying[0]) {
      if (next.dueMs > nowMs || to.writableNeedDrain || this.#link.isCut) return;
      const { piece } = next;
      this.#flying.shift();
      this.#flyingBytes -= sizeOf(piece);
      if (piece === 'end') to.end();
      else if (piece === 'close') to.destroySoon();
      else this.#link.deliver(piece, to, this.#from);
    }
  }

  #wakeAt(atMs: number, nowMs: number): void {
    if (atMs >= (this.#wake?.atMs ?? Infinity)) return;
    clearTimeout(this.#wake?.timer);
    const wake = (): void => {
      this.#wake = undefined;
      this.#advance();
    };
    this.#wake = { timer: setTimeout(wake, Math.ceil(atMs - nowMs)), atMs };
  }

  /** The opposite flow closes `from`, as soon as its link lets it. */
  #discard(): void {
    clearTimeout(this.#wake?.timer);
    this.#stopFollowing();
    this.#waiting.length = 0;
    this.#flying.length = 0;
    this.#from.resume();
  }
}

function sizeOf(piece: Piece): number {
  return typeof piece === 'string' ? 0 : piece.length;
}
