/**
 * Limits the memory of requests that admission control doesn't count yet, because they are still arriving or waiting in a stream.
 *
 * A client may send one flow control window on each stream without asking. These buffers share one limit, and above it, the node evicts
 * the stream that has been silent for the longest time. A larger message must wait for a reservation before it gets any more window.
 * Reservations share a second limit. While a stream waits for one, the node evicts the holders that make no progress.
 */

import { RenewedMap, RenewedSet } from '../core/renewed-map.ts';
import type { Env } from '../env/env.ts';
import type { Admission } from './admission.ts';

export interface RequestHolder {
  readonly connection: object;
  /** Fails the call because the node is overloaded. The holder must release all its memory. */
  evict(): void;
}

export interface Reservation {
  readonly holder: RequestHolder;
  bytes: number;
  /** Set until the reservation is granted. */
  onGranted: (() => void) | undefined;
  /** The bytes that have arrived since the holder last counted as making progress. */
  movedBytes: number;
  /** The number of checks without progress that are left before the holder is evicted. */
  checksLeft: number;
}

export const evictionProblem = 'the node is overloaded: it has no memory for more unfinished requests';

/** This many unfinished calls aren't counted, so that small requests normally need no accounting. */
const uncountedMax = 128;
const checkMs = 1_000;
/** A stall is measured in checks instead of elapsed time, because a node that is paused or busy can't see that its clients send. */
const stalledChecks = 3;
/** Waiting operations get longer, because the running operations of their stream may take until their deadline. */
const keptChecks = 12;
const progressBytes = 64 * 1024;

type Heap = Pick<Admission, 'countGarbage' | 'prepareToReceive'>;

export class RequestMemory {
  readonly #env: Pick<Env, 'timers'>;
  readonly #bytesMax: number;
  readonly #heap: Heap;
  #uncounted = 0;
  /** The least recently active holder comes first. */
  readonly #buffers = new RenewedMap<RequestHolder, number>();
  #bufferedBytes = 0;
  readonly #granted = new RenewedSet<Reservation>();
  #reservedBytes = 0;
  #keptBytes = 0;
  /** The waiting reservations of each connection. The connections take turns. */
  readonly #waiting = new Map<object, Set<Reservation>>();
  #isGranting = false;
  #isChecking = false;

  /** `bytesMax` applies once to the buffers and once to the reservations. */
  constructor(env: Pick<Env, 'timers'>, bytesMax: number, heap: Heap) {
    this.#env = env;
    this.#bytesMax = bytesMax;
    this.#heap = heap;
  }

  /** Returns true if a new call may buffer its first chunk without counting it. If so, call `endExemption` once. */
  exempt(): boolean {
    if (this.#uncounted >= uncountedMax) return false;
    this.#uncounted++;
    return true;
  }

  endExemption(): void {
    this.#uncounted--;
  }

  /** Sets the number of bytes that a holder buffers without a reservation. This may evict other holders. */
  buffer(holder: RequestHolder, bytes: number): void {
    this.#bufferedBytes += bytes - (this.#buffers.get(holder) ?? 0);
    this.#buffers.delete(holder);
    if (bytes === 0) return;
    this.#buffers.set(holder, bytes);
    while (this.#bufferedBytes > this.#bytesMax) {
      const [[oldest, oldestBytes] = [holder, bytes]] = this.#buffers;
      if (oldest === holder) return;
      this.buffer(oldest, 0);
      oldest.evict();
      this.#heap.countGarbage(oldestBytes);
    }
  }

  /** Reserves memory for one message. `onGranted` is called only if the reservation has to wait. */
  reserve(holder: RequestHolder, bytes: number, onGranted: () => void): Reservation {
    const reservation: Reservation = { holder, bytes, onGranted, movedBytes: 0, checksLeft: stalledChecks };
    if (this.#waiting.size === 0 && this.#hasRoom) this.#grant(reservation);
    else {
      const line = this.#waiting.get(holder.connection) ?? new Set();
      this.#waiting.set(holder.connection, line.add(reservation));
      this.#checkLater();
    }
    return reservation;
  }

  /** Cancels or ends a reservation from `reserve`. */
  release(reservation: Reservation): void {
    if (this.#granted.delete(reservation)) {
      this.#reservedBytes -= reservation.bytes;
      this.#grantLater();
      return;
    }
    const { connection } = reservation.holder;
    const line = this.#waiting.get(connection);
    line?.delete(reservation);
    if (line?.size === 0) this.#waiting.delete(connection);
  }

  /**
   * Counts decoded messages that wait in a stream as a reservation, even above the limit. Pass the result of the previous call as `kept`.
   * Returns undefined if `bytes` is 0.
   */
  keep(holder: RequestHolder, kept: Reservation | undefined, bytes: number): Reservation | undefined {
    if (bytes === (kept?.bytes ?? 0)) return kept;
    this.#keptBytes += bytes - (kept?.bytes ?? 0);
    if (kept !== undefined) this.release(kept);
    if (bytes === 0) return undefined;
    const reservation: Reservation = {
      holder,
      bytes,
      onGranted: undefined,
      movedBytes: 0,
      checksLeft: keptChecks,
    };
    this.#grant(reservation);
    return reservation;
  }

  /** True if waiting messages alone exceed the limit. Each message of a request stream must then wait for a new reservation. */
  get isBacklogged(): boolean {
    return this.#keptBytes > this.#bytesMax;
  }

  /** The last reservation may exceed the limit, so that a large message is never starved by smaller ones. */
  get #hasRoom(): boolean {
    return this.#reservedBytes < this.#bytesMax;
  }

  #grant(reservation: Reservation): void {
    this.#heap.prepareToReceive(reservation.bytes);
    reservation.onGranted = undefined;
    this.#granted.add(reservation);
    this.#reservedBytes += reservation.bytes;
  }

  /** Waits for the end of the tick, because a stream that is granted memory may run its handler at once. */
  #grantLater(): void {
    if (this.#isGranting || this.#waiting.size === 0) return;
    this.#isGranting = true;
    this.#env.timers.endOfTick(() => {
      this.#isGranting = false;
      for (let turns = this.#waiting.size; turns > 0 && this.#hasRoom; turns--) this.#grantNext();
      if (this.#hasRoom) this.#grantLater();
    });
  }

  #grantNext(): void {
    const [first] = this.#waiting;
    if (first === undefined) return;
    const [connection, line] = first;
    const reservation = line.values().next().value as Reservation;
    line.delete(reservation);
    this.#waiting.delete(connection);
    if (line.size > 0) this.#waiting.set(connection, line);
    const { onGranted } = reservation;
    this.#grant(reservation);
    onGranted?.();
  }

  #checkLater(): void {
    if (this.#isChecking) return;
    this.#isChecking = true;
    this.#env.timers.after(checkMs, () => {
      this.#isChecking = false;
      if (this.#waiting.size === 0) return;
      for (const reservation of [...this.#granted]) {
        if (reservation.movedBytes >= progressBytes) {
          reservation.movedBytes = 0;
          reservation.checksLeft = stalledChecks;
        } else if (--reservation.checksLeft <= 0) reservation.holder.evict();
      }
      this.#checkLater();
    });
  }
}
