/**
 * Lets the readers of a hot key share answers. The first few reads go to the replicas. Reads that arrive meanwhile wait until one
 * of the first has ended. Then a single read answers all of them. It begins after the last of them has arrived, so each reader
 * sees every write that was acknowledged before it asked.
 */

import { areSameStrengths } from '../core/coordinator/consistency-level.ts';
import { RenewedMap } from '../core/renewed-map.ts';
import type { Env, Timer } from '../env/env.ts';
import { nameOf } from '../env/key-name.ts';
import type { ReadOperation, ReadResult } from './operation.ts';

export interface SharedReadsDependencies {
  readonly env: Env;
  readonly read: (operation: ReadOperation) => Promise<ReadResult>;
  /** One read has answered this many readers. */
  readonly shared: (count: number) => void;
}

/** Reads that wait for the same answer. */
interface WaitingReads {
  readonly operation: ReadOperation;
  readonly response: PromiseWithResolvers<ReadResult>;
  readonly timer: Timer;
  count: number;
}

/** A key that is being read. */
interface ReadKey {
  readonly name: string;
  running: number;
  waiting: WaitingReads | undefined;
}

/** Reads of one key that go to the replicas at the same time. Only hot keys have more. */
const runningMax = 4;
/** The longest wait for earlier reads, because they may be waiting for a replica that does not answer. */
const waitMsMax = 20;
/** Readers that share an answer all give up at the first deadline. So their deadlines may differ by no more than this. */
const deadlinesApartMsMax = 500;

export class SharedReads {
  readonly #deps: SharedReadsDependencies;
  readonly #keys = new RenewedMap<string, ReadKey>();

  constructor(dependencies: SharedReadsDependencies) {
    this.#deps = dependencies;
  }

  /** Rejects with OperationError. */
  read(operation: ReadOperation): Promise<ReadResult> {
    const name = nameOf(operation.recordKey);
    let key = this.#keys.get(name);
    if (key === undefined) {
      key = { name, running: 0, waiting: undefined };
      this.#keys.set(name, key);
    }
    const { env } = this.#deps;
    // Rare path, safe: waiting for one earlier read is as good as waiting for four.
    const isHot = key.running >= runningMax || (key.running > 0 && env.rarePath('reads-share-early'));
    if (!isHot || !canShare(operation)) return this.#begin(key, operation);
    if (key.waiting === undefined) return this.#wait(key, operation);
    if (!areAlike(key.waiting.operation, operation)) return this.#begin(key, operation);
    key.waiting.count++;
    return key.waiting.response.promise;
  }

  #wait(key: ReadKey, operation: ReadOperation): Promise<ReadResult> {
    const timer = this.#deps.env.timers.after(waitMsMax, () => this.#beginWaiting(key));
    const response = Promise.withResolvers<ReadResult>();
    key.waiting = { operation, response, timer, count: 1 };
    return response.promise;
  }

  #begin(key: ReadKey, operation: ReadOperation): Promise<ReadResult> {
    key.running++;
    const result = this.#deps.read(operation);
    const ended = (): void => {
      key.running--;
      if (key.waiting !== undefined) this.#beginWaiting(key);
      else if (key.running === 0) this.#keys.delete(key.name);
    };
    result.then(ended, ended);
    return result;
  }

  #beginWaiting(key: ReadKey): void {
    const { waiting } = key;
    if (waiting === undefined) return;
    key.waiting = undefined;
    waiting.timer.cancel();
    this.#deps.shared(waiting.count);
    this.#begin(key, waiting.operation).then(waiting.response.resolve, waiting.response.reject);
  }
}

/** A reader that needs a certain context, or accepts weaker levels, gets an answer of its own. */
function canShare({ minContext, fallback }: ReadOperation): boolean {
  return minContext === undefined && fallback.length === 0;
}

function areAlike(first: ReadOperation, other: ReadOperation): boolean {
  return (
    canShare(other) &&
    first.bucket === other.bucket &&
    areSameStrengths(first.strength, other.strength) &&
    Math.abs(other.deadlineMs - first.deadlineMs) <= deadlinesApartMsMax
  );
}
