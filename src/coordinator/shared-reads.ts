/**
 * Coalesces reads of a hot key. The first few reads go straight to the replicas. Further readers wait until one of those reads
 * completes, and then share a single new read. The shared read starts after all of its readers have arrived, so each reader sees
 * every write that was acknowledged before the reader's request.
 */

import { equalBytes } from '../core/bytes.ts';
import { areSameStrengths, staysLocal } from '../core/consistency-level.ts';
import type { Hash64 } from '../core/layout/token.ts';
import type { Env, Timer } from '../env/env.ts';
import { sharesWork } from '../observe/tracing/span.ts';
import type { ReadOperation, ReadResult } from './operation.ts';

export interface SharedReadsDependencies {
  readonly env: Env;
  readonly hash64: Hash64;
  readonly read: (operation: ReadOperation) => Promise<ReadResult>;
  /** Reports the number of readers that shared a read. */
  readonly shared: (count: number) => void;
}

/** Readers that are waiting to share a read. */
interface WaitingReads {
  readonly operation: ReadOperation;
  readonly response: PromiseWithResolvers<ReadResult>;
  readonly timer: Timer;
  count: number;
}

interface ReadKey {
  readonly slot: number;
  readonly recordKey: Uint8Array;
  running: number;
  waiting: WaitingReads | undefined;
}

/** The size of the table of keys with reads in flight. It's a power of two. */
const slots = 1_024;
/** Once this many reads of one key are in flight, further reads are coalesced. */
const runningMax = 4;
/** The maximum time to wait for earlier reads, which may be stuck on an unresponsive replica. */
const waitMsMax = 20;
/** The maximum difference between the deadlines of readers that share a read. They all get the first reader's deadline. */
const deadlinesApartMsMax = 500;

export class SharedReads {
  readonly #deps: SharedReadsDependencies;
  /** Indexed by the key's hash, because a Map would cost every read a string. A key whose slot is taken isn't coalesced for now. */
  readonly #keys = new Array<ReadKey | undefined>(slots).fill(undefined);

  constructor(dependencies: SharedReadsDependencies) {
    this.#deps = dependencies;
  }

  /** Rejects with OperationError. */
  read(operation: ReadOperation): Promise<ReadResult> {
    // Local reads are counted separately, so that they never wait for a read that involves another region.
    const isLocal = staysLocal(operation.strength) && canShare(operation);
    const { recordKey } = operation;
    const slot = (this.#deps.hash64(recordKey).low ^ Number(isLocal)) & (slots - 1);
    let key = this.#keys[slot];
    if (key === undefined) {
      key = { slot, recordKey, running: 0, waiting: undefined };
      this.#keys[slot] = key;
    } else if (!equalBytes(key.recordKey, recordKey)) return this.#deps.read(operation);
    const { env } = this.#deps;
    // This fault injection is safe because the threshold for coalescing reads doesn't affect correctness.
    const isHot = key.running >= runningMax || (key.running > 0 && env.rarePath('reads-share-early'));
    if (!isHot || !canShare(operation)) return this.#begin(key, operation);
    if (key.waiting === undefined) return this.#wait(key, operation);
    if (!areAlike(key.waiting.operation, operation)) return this.#begin(key, operation);
    key.waiting.count++;
    operation.span?.set(sharesWork);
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
      else if (key.running === 0) this.#keys[key.slot] = undefined;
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

/** Reads with a minimum context or fallback levels are never shared. */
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
