/**
 * A coordinator's queues for busy keys, like the latches of TiKV's scheduler. Only a few transactions on one key run at a time. The
 * others wait here, where they hold no locks and send no messages.
 *
 * A transaction waits in only one queue, that of its busiest key, so the queues can't deadlock or starve it. They don't exclude
 * anything, because the locks do that.
 */

import { RenewedMap } from '../../core/renewed-map.ts';

export interface QueuedTransaction {
  /** The written keys. */
  readonly names: readonly string[];
  readonly bytes: number;
  readonly arrivedMs: number;
  readonly deadlineMs: number;
}

export interface KeyQueuesOptions {
  readonly waitingMax: number;
  readonly waitingBytesMax: number;
}

interface Queue<Item> {
  readonly name: string;
  running: number;
  /** The number of transactions that have finished. */
  finished: number;
  /** The latest start time of any transaction that is known to have waited for the key. */
  youngest: number;
  /** Oldest first, each with the value that `finished` had when it arrived. */
  waiting: Map<Item, number> | undefined;
  waitingWeight: number;
  /** How many of the next turns go to the newest transaction instead of the oldest. See `finish`. */
  newestTurns: number;
}

/** This keeps the next transaction waiting at the key's leader while earlier ones commit and later ones read their status records. */
export const runningMax = 4;
/** One key may take this many times the room that it leaves for other keys. */
const greed = 8;
/** A waiting transaction must be expected to finish with this fraction of its timeout to spare. */
const spareShare = 0.1;
const newestTurnsPerWastedTurn = 16;
const newestTurnsMax = 64;

export class KeyQueues<Item extends QueuedTransaction> {
  readonly #options: KeyQueuesOptions;
  readonly #queues = new RenewedMap<string, Queue<Item>>();
  /** The queues in which each running transaction counts. */
  readonly #running = new RenewedMap<Item, readonly Queue<Item>[]>();
  #waitingWeight = 0;

  constructor(options: KeyQueuesOptions) {
    this.#options = options;
  }

  add(item: Item): 'running' | 'waiting' | 'full' {
    let busiest: Queue<Item> | undefined;
    for (const name of item.names) {
      const queue = this.#queues.get(name);
      if (queue === undefined || queue.running < runningMax) continue;
      if (busiest === undefined || queue.waitingWeight > busiest.waitingWeight) busiest = queue;
    }
    if (busiest === undefined) {
      this.#run(
        item,
        item.names.map((name) => this.#queueOf(name)),
      );
      return 'running';
    }
    const weight = this.#weightOf(item);
    const room = this.#options.waitingBytesMax - this.#waitingWeight;
    if (weight > room || busiest.waitingWeight > greed * room) return 'full';
    busiest.waiting ??= new Map();
    busiest.waiting.set(item, busiest.finished);
    busiest.waitingWeight += weight;
    this.#waitingWeight += weight;
    return 'waiting';
  }

  /**
   * Removes a running transaction, and returns those that now run in its place.
   *
   * A call that has waited inside its client has less time than its timeout says. Under overload, the oldest transaction is then
   * always about to be abandoned, and none would commit. Abandoned transactions therefore give some turns to the newest ones, which
   * is known as adaptive LIFO (Maurer, "Fail at Scale", 2015).
   */
  finish(item: Item, isAbandoned: boolean): readonly Item[] {
    const started: Item[] = [];
    for (const queue of this.#running.get(item) ?? []) {
      queue.running--;
      queue.finished++;
      if (isAbandoned) favorNewest(queue, newestTurnsPerWastedTurn);
      const next = takeTurn(queue);
      if (next !== undefined) {
        this.#remove(queue, next);
        this.#run(next, [queue]);
        started.push(next);
      } else if (queue.running === 0) this.#queues.delete(queue.name);
    }
    this.#running.delete(item);
    return started;
  }

  /**
   * Removes and returns the waiting transactions that are abandoned or can't finish in time. Each is judged by how fast its queue has
   * moved since it arrived, and only in the second half of its timeout, so that a brief stall rejects nothing.
   */
  shed(nowMs: number, isAbandoned: (item: Item) => boolean): readonly Item[] {
    const shed: Item[] = [];
    for (const queue of this.#queues.values()) {
      let ahead = queue.running;
      for (const [item, finishedBefore] of queue.waiting ?? []) {
        const [waitedMs, timeoutMs] = [nowMs - item.arrivedMs, item.deadlineMs - item.arrivedMs];
        const leftMs = timeoutMs * (1 - spareShare) - waitedMs;
        const isTooSlow = (queue.finished - finishedBefore) * leftMs < (ahead + 1) * waitedMs;
        const isGone = isAbandoned(item);
        if (isGone) favorNewest(queue, 1);
        if (isGone || (2 * waitedMs >= timeoutMs && isTooSlow)) {
          this.#remove(queue, item);
          shed.push(item);
        } else ahead++;
      }
    }
    return shed;
  }

  /**
   * Returns the start time that orders a running transaction at the leaders. It is later than that of every transaction known to
   * have waited for the same keys (Lamport, 1978), so a coordinator whose clock is behind doesn't keep jumping the line.
   */
  startTimeOf(item: Item, wallMicros: number): number {
    let startedAt = wallMicros;
    for (const { youngest } of this.#running.get(item) ?? []) startedAt = Math.max(startedAt, youngest + 1);
    this.observe(item, startedAt);
    return startedAt;
  }

  /** Records the start time of a transaction that wants one of a running transaction's keys. */
  observe(item: Item, startedAt: number): void {
    for (const queue of this.#running.get(item) ?? []) queue.youngest = Math.max(queue.youngest, startedAt);
  }

  #run(item: Item, queues: readonly Queue<Item>[]): void {
    for (const queue of queues) queue.running++;
    this.#running.set(item, queues);
  }

  #queueOf(name: string): Queue<Item> {
    let queue = this.#queues.get(name);
    if (queue === undefined) {
      queue = {
        name,
        running: 0,
        finished: 0,
        youngest: 0,
        waiting: undefined,
        waitingWeight: 0,
        newestTurns: 0,
      };
      this.#queues.set(name, queue);
    }
    return queue;
  }

  #remove(queue: Queue<Item>, item: Item): void {
    const weight = this.#weightOf(item);
    queue.waiting?.delete(item);
    queue.waitingWeight -= weight;
    this.#waitingWeight -= weight;
  }

  /** A small transaction counts as its share of the bytes, so that one sum enforces both limits. */
  #weightOf({ bytes }: Item): number {
    const { waitingMax, waitingBytesMax } = this.#options;
    return Math.max(bytes, Math.ceil(waitingBytesMax / waitingMax));
  }
}

function favorNewest(queue: Queue<unknown>, turns: number): void {
  queue.newestTurns = Math.min(newestTurnsMax, queue.newestTurns + turns);
}

function takeTurn<Item>(queue: Queue<Item>): Item | undefined {
  if (queue.newestTurns === 0) return queue.waiting?.keys().next().value;
  queue.newestTurns--;
  return [...(queue.waiting?.keys() ?? [])].at(-1);
}
