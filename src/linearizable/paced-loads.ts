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
}

type Served = ServedRequest | BlockedRequest;
/** Reports the size of each record that it loads, which counts until the promise settles. */
type Work<Result> = (loaded: (bytes: number) => void) => Promise<Result>;

/** Records up to this size aren't counted, so that ordinary calls don't pay for the limit. */
const smallRecordBytes = 4 * 2 ** 10;
const loadedBytesMax = 16 * 2 ** 20;
/** A step that rewrites a record also holds its encoding, and the copies for the disk and the peers. */
const copiesPerStep = 4;

export class PacedLoads {
  readonly #deps: PacedLoadsDependencies;
  readonly #reads: LoadQueue;
  readonly #steps: LoadQueue;

  constructor(dependencies: PacedLoadsDependencies) {
    const { env, bytesInFlightMax } = dependencies;
    this.#deps = dependencies;
    this.#reads = new LoadQueue(env, loadedBytesMax);
    this.#steps = new LoadQueue(env, Math.min(loadedBytesMax, bytesInFlightMax / copiesPerStep));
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
  readonly #env: Pick<Env, 'clock' | 'timers'>;
  readonly #heldBytesMax: number;
  /** The waiting work of each attempt. Attempts take turns, so that a small one doesn't wait for all keys of the large ones. */
  readonly #waiting = new Map<number | undefined, Set<() => void>>();
  #heldBytes = 0;
  #isScheduled = false;

  /** No further work starts while the records add up to `heldBytesMax`. */
  constructor(env: Pick<Env, 'clock' | 'timers'>, heldBytesMax: number) {
    this.#env = env;
    this.#heldBytesMax = heldBytesMax;
  }

  /** Resolves with `late` if the deadline passes before the work can start. */
  run<Result>({ request, deadlineMs }: KeyOperation, work: Work<Result>, late: Result): Promise<Result> {
    if (this.#waiting.size === 0 && this.#heldBytes < this.#heldBytesMax) return this.#start(work);
    const { clock, timers } = this.#env;
    const id = request.step?.attempt?.id;
    const queue = this.#waiting.get(id) ?? new Set();
    this.#waiting.set(id, queue);
    return new Promise((resolve, reject) => {
      const timer = timers.after(Math.max(0, deadlineMs - clock.monotonicMs()), () => {
        queue.delete(start);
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
      queue.add(start);
    });
  }

  #start<Result>(work: Work<Result>): Promise<Result> {
    const result: Promise<Result> = work((bytes) => {
      if (bytes <= smallRecordBytes) return;
      this.#heldBytes += bytes;
      const release = (): void => {
        this.#heldBytes -= bytes;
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
    this.#env.timers.endOfTick(() => {
      this.#isScheduled = false;
      for (const [id, queue] of this.#waiting) {
        const heldBytes = this.#heldBytes;
        if (heldBytes >= this.#heldBytesMax) return;
        // A turn ends with the first large record.
        for (const start of queue) {
          queue.delete(start);
          start();
          if (this.#heldBytes > heldBytes) break;
        }
        this.#waiting.delete(id);
        if (queue.size > 0) this.#waiting.set(id, queue);
      }
    });
  }
}
