/**
 * Limits the memory of the records that calls with many keys load. A read or a transaction's step holds its record while it waits for a
 * majority, and admission control counts only the call, so a few small calls could otherwise exceed the memory budget. Work that has
 * started never waits for a transaction's lock, so the queue can't cause a deadlock.
 */

import type { AskedKey } from '../core/cluster-map/voting-stores.ts';
import { isStatusKey } from '../core/linearizable/status-key.ts';
import type { Env } from '../env/env.ts';
import { type LedKey, valueBytesOf } from './core/leadership.ts';
import { type BlockedRequest, notSent, type ServedRequest } from './core/serve-request.ts';
import type { KeyOperation } from './key-operation.ts';
import { type QuorumRead, type QuorumReadParts, readQuorum } from './quorum-read.ts';

export interface PacedLoadsDependencies extends QuorumReadParts {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly bytesInFlightMax: number;
  /** Collects the garbage of dropped records if the memory budget has no room for it. */
  readonly admission: { discard(bytes: number): void };
}

type Served = ServedRequest | BlockedRequest;
/** Reports the size of each record that it loads, which counts until the promise settles. */
type Work<Result> = (loaded: (bytes: number) => void) => Promise<Result>;

/** Records up to this size aren't counted, so that ordinary calls don't pay for the limit. */
const smallRecordBytes = 4 * 2 ** 10;
const loadedBytesMax = 16 * 2 ** 20;
/** A step that rewrites a record also holds its encoding, and the copies for the disk and the peers. */
const copiesPerStep = 4;
/** After loading 1 MiB, an attempt lets older ones go first for this long. A peer would replace a leader that is silent for a second. */
const yieldMs = { local: 4_000, forwarded: 500 };
const mib = 2 ** 20;

/** The waiting work of one attempt. */
interface Line {
  readonly starts: Set<() => void>;
  readonly yieldMs: number;
  /** The monotonic time from which the line goes ahead of older ones, or 0 before its first turn. */
  dueMs: number;
}

export class PacedLoads {
  readonly #deps: PacedLoadsDependencies;
  readonly #reads: LoadQueue;
  readonly #steps: LoadQueue;

  constructor(dependencies: PacedLoadsDependencies) {
    const { bytesInFlightMax } = dependencies;
    this.#deps = dependencies;
    this.#reads = new LoadQueue(dependencies, loadedBytesMax);
    this.#steps = new LoadQueue(dependencies, Math.min(loadedBytesMax, bytesInFlightMax / copiesPerStep));
  }

  /** Like `readQuorum`, but also resolves with `undefined` if the deadline passes before the read can start. */
  read(key: AskedKey, operation: KeyOperation): Promise<QuorumRead | undefined> {
    const read: Work<QuorumRead | undefined> = (loaded) =>
      readQuorum(this.#deps, key, undefined, operation.span, ({ length }) => loaded(length));
    return this.#reads.run(operation, read, undefined);
  }

  /** Runs a leader's work on a key. A commit never waits, because its transaction holds locks. */
  lead(operation: KeyOperation, serve: (loaded?: (led: LedKey) => void) => Promise<Served>): Promise<Served> {
    if (isStatusKey(operation.recordKey)) return serve();
    return this.#steps.run<Served>(operation, (loaded) => serve((led) => loaded(valueBytesOf(led))), notSent);
  }
}

class LoadQueue {
  readonly #deps: PacedLoadsDependencies;
  readonly #heldBytesMax: number;
  readonly #waiting = new Map<number | undefined, Line>();
  /** The size of the records that have been released under load, and not yet reported as garbage. */
  #releasedBytes = 0;
  #heldBytes = 0;
  #isScheduled = false;

  /** No further work starts while the records add up to `heldBytesMax`. */
  constructor(dependencies: PacedLoadsDependencies, heldBytesMax: number) {
    this.#deps = dependencies;
    this.#heldBytesMax = heldBytesMax;
  }

  /** Resolves with `late` if the deadline passes before the work can start. */
  run<Result>(operation: KeyOperation, work: Work<Result>, late: Result): Promise<Result> {
    if (this.#waiting.size === 0 && this.#heldBytes < this.#heldBytesMax) return this.#start(work);
    const { clock, timers } = this.#deps.env;
    const { request, deadlineMs, passedOn } = operation;
    const id = request.step?.attempt?.id;
    const line: Line = this.#waiting.get(id) ?? {
      starts: new Set(),
      yieldMs: passedOn === undefined ? yieldMs.local : yieldMs.forwarded,
      dueMs: 0,
    };
    this.#waiting.set(id, line);
    return new Promise((resolve, reject) => {
      const timer = timers.after(Math.max(0, deadlineMs - clock.monotonicMs()), () => {
        line.starts.delete(start);
        resolve(late);
      });
      const start = (): void => {
        timer.cancel();
        try {
          resolve(clock.monotonicMs() >= deadlineMs ? late : this.#start(work));
        } catch (error) {
          reject(error);
        }
      };
      line.starts.add(start);
    });
  }

  #start<Result>(work: Work<Result>): Promise<Result> {
    const result: Promise<Result> = work((bytes) => {
      if (bytes <= smallRecordBytes) return;
      this.#heldBytes += bytes;
      const release = (): void => {
        this.#heldBytes -= bytes;
        if (this.#waiting.size > 0) this.#releasedBytes += bytes;
        this.#resumeLater();
      };
      // The local store can respond before `result` is assigned.
      Promise.resolve()
        .then(() => result)
        .then(release, release);
    });
    return result;
  }

  /** Lets other requests run between two batches of work, even if that work needs no peer. */
  #resumeLater(): void {
    if (this.#isScheduled || this.#waiting.size === 0) return;
    this.#isScheduled = true;
    this.#deps.env.timers.endOfTick(() => {
      this.#isScheduled = false;
      if (this.#releasedBytes >= mib) {
        this.#deps.admission.discard(this.#releasedBytes);
        this.#releasedBytes = 0;
      }
      while (this.#waiting.size > 0 && this.#heldBytes < this.#heldBytesMax) this.#takeTurn();
    });
  }

  /**
   * Starts one line's work, up to its first large record. Unless a line is due, the oldest goes first. With equal turns, an overloaded
   * node would lock half of the keys of every transaction, and commit none.
   */
  #takeTurn(): void {
    const nowMs = this.#deps.env.clock.monotonicMs();
    let [id, line] = this.#waiting.entries().next().value as [number | undefined, Line];
    for (const [otherId, other] of this.#waiting) {
      if (line.dueMs === 0) break;
      if (other.dueMs <= nowMs && other.dueMs < line.dueMs) [id, line] = [otherId, other];
    }
    const heldBytes = this.#heldBytes;
    for (const start of line.starts) {
      line.starts.delete(start);
      start();
      if (this.#heldBytes > heldBytes) break;
    }
    line.dueMs = nowMs + (line.yieldMs * (this.#heldBytes - heldBytes)) / mib;
    if (line.starts.size === 0) this.#waiting.delete(id);
  }
}
