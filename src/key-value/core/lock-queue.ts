/**
 * The order in which waiters may try to acquire one lock. The queue only decides whose put runs. That put's condition still decides
 * who holds the lock, so a wrong or lost queue can't create two holders.
 */

/** How long a waiter can hold up the queue after its last request or keepalive. Keepalives and polls arrive every second. */
export const silentMsMax = 2_000;
/** While the lock is held, a silent waiter blocks nothing, so it gets this much longer to reconnect. */
const reconnectMs = 10_000;
/**
 * How many other waiters are called for each one that ignored its call. Live waiters keep their places, and frozen ones time out
 * together. Otherwise, a frozen process with 1,000 waiters would block the lock for half an hour.
 */
const suspectsPerMiss = 8;
/** The ID of the place that all clients without a waiter ID share. */
export const pollers = '';

interface Place {
  /** The node that has the waiter's open stream, if there is one. */
  readonly node: string | undefined;
  readonly untilMs: number;
  readonly calledMs: number;
  readonly owesResponse: boolean;
}

/** Tells a waiter, through its node, to send its put. */
export interface WaiterCall {
  readonly node: string;
  readonly id: string;
}

export class LockQueue {
  isFree = false;
  /** The places by waiter ID, oldest first. */
  readonly #places = new Map<string, Place>();
  /** When each waiter gave up. A request that was still in flight must not give it a new place. */
  readonly #goneMs = new Map<string, number>();
  #holder: string | undefined;

  get size(): number {
    return this.#places.size + this.#goneMs.size;
  }

  has(id: string): boolean {
    return this.#places.has(id);
  }

  /** Adds a waiter at the end, or extends its place. `node` is undefined for a put. */
  heard(id: string, node: string | undefined, nowMs: number): void {
    if (this.#goneMs.has(id)) return;
    const place = this.#places.get(id);
    // A keepalive can arrive after the put that acquired the lock.
    if (place === undefined && node !== undefined && id === this.#holder) return;
    const calledMs = place?.calledMs ?? Number.NEGATIVE_INFINITY;
    this.#places.set(id, { node, untilMs: nowMs + silentMsMax, calledMs, owesResponse: false });
  }

  /** Records that a waiter's stream has ended. The waiter keeps its place if it reconnects before its turn. */
  left(id: string, node: string, nowMs: number): void {
    const place = this.#places.get(id);
    if (place === undefined || (place.node ?? node) !== node) return;
    this.#places.set(id, { ...place, node: undefined, untilMs: nowMs, owesResponse: false });
  }

  gaveUp(id: string, nowMs: number): void {
    this.#places.delete(id);
    this.#goneMs.set(id, nowMs);
  }

  acquired(id: string): void {
    this.#places.delete(id);
    this.#holder = id;
  }

  /** Returns the first waiter that is still there. */
  next(nowMs: number): string | undefined {
    for (const [id, { untilMs }] of this.#places) if (untilMs > nowMs) return id;
    return undefined;
  }

  /** If the lock is free, drops the silent waiters at the front and returns the waiters to call. */
  advance(nowMs: number): readonly WaiterCall[] {
    const calls: WaiterCall[] = [];
    if (!this.isFree) return calls;
    let suspects = 0;
    let isFirst = true;
    for (const [id, place] of this.#places) {
      if (isFirst && place.untilMs <= nowMs) {
        this.#places.delete(id);
        if (place.owesResponse) suspects += suspectsPerMiss;
        continue;
      }
      if (!isFirst && calls.length >= suspects) break;
      if (place.node !== undefined && (isFirst || nowMs - place.calledMs > reconnectMs)) {
        calls.push({ node: place.node, id });
        this.#places.set(id, {
          node: undefined,
          untilMs: nowMs + silentMsMax,
          calledMs: nowMs,
          owesResponse: true,
        });
      }
      isFirst = false;
    }
    return calls;
  }

  /** Forgets the waiters that have not reconnected. */
  prune(nowMs: number): void {
    for (const [id, goneMs] of this.#goneMs) if (goneMs + silentMsMax <= nowMs) this.#goneMs.delete(id);
    for (const [id, { untilMs }] of this.#places) if (untilMs + reconnectMs <= nowMs) this.#places.delete(id);
  }
}
