/**
 * Many small writes with few fsyncs: what is queued while one batch is being written becomes the next batch (group commit, DeWitt
 * et al., SIGMOD 1984). Each engine has one, shared by everything that writes to it, so that records, hints and the identity wait
 * for the same fsync. All writes of a batch share one promise.
 *
 * Batches are written one after another in the order of the `write` calls. The queue needs no limit of its own, because each
 * entry belongs to a request, and requests are limited where they enter the node. Leaders of linearizable keys do not wait for
 * their own disk, and resign if `queuedBytes` is too large.
 */

import { yieldToEventLoop } from '../../env/async.ts';
import type { Env } from '../../env/env.ts';
import { EngineError, type EngineOperation, type KeyRange, type StorageEngine } from '../engine.ts';
import { engineError } from './engine-failure.ts';

/** One batch, for the metrics. */
export interface CommittedBatch {
  readonly operations: number;
  readonly bytes: number;
  readonly sync: boolean;
  /** From the call to the engine until its answer. With `sync` this is the cost of the fsync. */
  readonly seconds: number;
}

export interface GroupCommitOptions {
  /**
   * The most operations in one batch. With more there would be fewer fsyncs under load, but the first operation would wait
   * longer.
   */
  readonly batchOperationsMax: number;
  /** The operation that reaches this size closes a batch. One larger operation is still a batch. */
  readonly batchBytesMax: number;
}

const defaults: GroupCommitOptions = { batchOperationsMax: 1024, batchBytesMax: 8 * 2 ** 20 };

/** Operations that are written together. */
class Batch {
  readonly operations: EngineOperation[] = [];
  /** Whether one of the operations has to be on stable storage. */
  sync = false;
  /** Of keys and values. */
  bytes = 0;
  readonly done: PromiseWithResolvers<void> = Promise.withResolvers();
}

export class GroupCommit {
  readonly #engine: StorageEngine;
  readonly #env: Env;
  readonly #observe: ((batch: CommittedBatch) => void) | undefined;
  readonly #options: GroupCommitOptions;
  readonly #failureListeners: ((error: EngineError) => void)[] = [];
  /** Only the last batch takes more operations. */
  #queue: Batch[] = [];
  #queuedBytes = 0;
  /** The promise of the batch that was queued last. It may already be written. */
  #lastDone: Promise<void> | undefined;
  /**
   * The number of batches written without a sync, and how many of them a flush has brought to stable storage. The former run left
   * one.
   */
  #unsynced = 1;
  #flushed = 0;
  #busy = false;
  #failure: EngineError | undefined;
  #ended: EngineError | undefined;
  #stopping: Promise<void> | undefined;
  #onLarge: { readonly bytes: number; readonly listener: () => void } | undefined;

  constructor(
    deps: {
      readonly engine: StorageEngine;
      readonly env: Env;
      readonly observe?: (batch: CommittedBatch) => void;
    },
    options: Partial<GroupCommitOptions> = {},
  ) {
    this.#engine = deps.engine;
    this.#env = deps.env;
    this.#observe = deps.observe;
    this.#options = { ...defaults, ...options };
  }

  /** The first failed write. After it every write is refused with the same error, and the node should exit. */
  get failure(): EngineError | undefined {
    return this.#failure;
  }

  /** Bytes of keys and values that wait for a batch. */
  get queuedBytes(): number {
    return this.#queuedBytes;
  }

  /** Calls `listener` once when the first write fails, or at once if it already has. */
  onFailure(listener: (error: EngineError) => void): void {
    if (this.#failure === undefined) this.#failureListeners.push(listener);
    else listener(this.#failure);
  }

  /**
   * Calls `listener` once before the first value of at least this size is queued. What the listener writes is stored before that
   * value or together with it.
   */
  beforeValueOf(bytes: number, listener: () => void): void {
    this.#onLarge = { bytes, listener };
  }

  /**
   * Resolves when the operation is stored: with `sync` on stable storage, otherwise when it survives this process. If it rejects
   * with EngineError, nobody knows whether it was stored, and every later write is refused with the same error.
   *
   * The promise belongs to the whole batch, so callers can see which writes will be stored together.
   */
  write(operation: EngineOperation, { sync }: { readonly sync: boolean }): Promise<void> {
    const rejected = this.#failure ?? this.#ended;
    if (rejected !== undefined) return Promise.reject(rejected);
    const valueBytes = operation.kind === 'put' ? operation.value.length : 0;
    if (this.#onLarge !== undefined && valueBytes >= this.#onLarge.bytes) {
      const { listener } = this.#onLarge;
      this.#onLarge = undefined;
      listener();
    }
    const bytes = operation.key.length + valueBytes;
    const batch = this.#openBatch();
    batch.operations.push(operation);
    batch.bytes += bytes;
    if (sync) batch.sync = true;
    this.#queuedBytes += bytes;
    if (!this.#busy) {
      this.#busy = true;
      // Not at once, so that everything of this tick shares the batch.
      this.#env.timers.endOfTick(() => void this.#writeBatches());
    }
    return batch.done.promise;
  }

  /** Makes the engine remove a range by itself, if it can: see `StorageEngine.removeRange`. Other writes do not wait for it. */
  async removeRange(range: Pick<KeyRange, 'from' | 'to'>): Promise<void> {
    const rejected = this.#failure ?? this.#ended;
    if (rejected !== undefined) throw rejected;
    try {
      await this.#engine.removeRange?.(range);
    } catch (cause) {
      this.#fail(engineError(cause, 'writing to', 'the store'), []);
      throw this.#failure;
    }
    this.#unsynced++;
  }

  /** The batch that takes the next operation. */
  #openBatch(): Batch {
    const last = this.#queue.at(-1);
    const { batchOperationsMax, batchBytesMax } = this.#options;
    if (
      last !== undefined &&
      last.operations.length < batchOperationsMax &&
      last.bytes < batchBytesMax &&
      // Rare path, safe: a batch may end anywhere, because nobody was promised to share one.
      !this.#env.rarePath('group-commit-cut-short')
    )
      return last;
    const batch = new Batch();
    this.#queue.push(batch);
    this.#lastDone = batch.done.promise;
    return batch;
  }

  /** Resolves when everything that was queued before this call is written, synced or not. Rejects with EngineError. */
  async written(): Promise<void> {
    await this.#lastDone?.catch(() => undefined);
    const rejected = this.#failure ?? this.#ended;
    if (rejected !== undefined) throw rejected;
  }

  /**
   * Resolves when everything that was queued before this call is on stable storage, synced or not. A synced write guarantees only
   * itself: in the LSM engine an older unsynced write may be lost while a newer one is there. Rejects with EngineError.
   */
  async flush(): Promise<void> {
    // Batches are written in order.
    await this.written();
    const unsynced = this.#unsynced;
    // Synced writes need no flush, and an unnecessary flush would cost the LSM engine a table.
    if (unsynced === this.#flushed) return;
    try {
      await this.#engine.flush();
    } catch (cause) {
      // Writes that were acknowledged as buffered may be lost. So nothing is served or acknowledged any more, as after a failed
      // write.
      const error = engineError(cause, 'flushing', 'the store');
      // A write that is under way may fail, too. By then the reason is known.
      await this.#idle();
      if (error.code !== 'closed' && this.#failure === undefined) this.#fail(error, []);
      throw error;
    }
    this.#flushed = Math.max(this.#flushed, unsynced);
  }

  /**
   * Refuses everything from now on with `error`, as after a failed write. Stores `last` before it tells the listeners. For a
   * store that may not be used any more. Has no effect after a failure.
   */
  async stop(error: EngineError, last: EngineOperation): Promise<void> {
    if (this.#failure !== undefined) return;
    this.#rejectAll(error, []);
    this.#stopping = this.#engine.write([last], { sync: true });
    try {
      await this.#stopping;
    } finally {
      for (const listener of this.#failureListeners) listener(error);
    }
  }

  /**
   * Stores what waits, brings everything to stable storage, and then stores `last`, which may state that. Later writes are
   * refused, because they could be lost with the power, and `last` would be wrong. Nothing is stored after a failure.
   */
  async end(last: EngineOperation): Promise<void> {
    this.#ended ??= new EngineError('closed', 'the store is being closed');
    await this.#idle();
    // The caller of `stop` learns if its last operation could not be stored.
    await this.#stopping?.catch(() => undefined);
    if (this.#failure !== undefined) return;
    await this.#engine.flush();
    if (this.#failure !== undefined) return;
    await this.#engine.write([last], { sync: true });
  }

  /** Resolves when nothing waits any more, whether it was stored or refused. */
  async #idle(): Promise<void> {
    while (this.#busy) await yieldToEventLoop(this.#env.timers);
  }

  async #writeBatches(): Promise<void> {
    for (;;) {
      const batch = this.#queue.shift();
      if (batch === undefined) break;
      const { operations, bytes, sync, done } = batch;
      this.#queuedBytes -= bytes;
      const start = this.#env.clock.monotonicMs();
      try {
        await this.#engine.write(operations, { sync });
      } catch (cause) {
        this.#fail(engineError(cause, 'writing to', 'the store'), [batch]);
        break;
      }
      const seconds = (this.#env.clock.monotonicMs() - start) / 1000;
      if (!sync) this.#unsynced++;
      done.resolve();
      this.#observe?.({ operations: operations.length, bytes, sync, seconds });
    }
    this.#busy = false;
  }

  #fail(error: EngineError, batches: readonly Batch[]): void {
    // A batch that was being written when the store was stopped adds nothing to the reason.
    const isFirst = this.#failure === undefined;
    this.#rejectAll(this.#failure ?? error, batches);
    if (isFirst) for (const listener of this.#failureListeners) listener(error);
  }

  #rejectAll(error: EngineError, batches: readonly Batch[]): void {
    this.#failure = error;
    const rejected = [...batches, ...this.#queue];
    this.#queue = [];
    this.#queuedBytes = 0;
    for (const { done } of rejected) done.reject(error);
  }
}
