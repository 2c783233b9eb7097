/**
 * Group commit (DeWitt et al., SIGMOD 1984): the operations queued while one batch is being written form the next batch. Each
 * engine has one queue, so records, hints and the identity share an fsync. Batches are written one at a time, in call order.
 *
 * While the disk keeps up, the limits on incoming requests bound the queue. If the disk hangs, requests finish without it, so callers
 * check `isBacklogged` before they start a write. `write` can't refuse an operation, because its caller has already built on it.
 */

import { type DiskLoad, diskDelayMs } from '../../core/slowness.ts';
import { yieldToEventLoop } from '../../env/async.ts';
import type { Env } from '../../env/env.ts';
import {
  EngineError,
  type EngineOperation,
  type KeyRange,
  type StorageEngine,
  type WriteOptions,
} from '../engine.ts';
import { engineError } from './engine-failure.ts';

/** The metrics of one batch. */
export interface CommittedBatch {
  readonly operations: number;
  readonly bytes: number;
  readonly sync: boolean;
  /** The duration of the engine call. With `sync`, this is the cost of the fsync. */
  readonly seconds: number;
}

export interface GroupCommitOptions {
  /** The maximum operations per batch. A higher limit means fewer fsyncs under load, but a longer wait for the first operation. */
  readonly batchOperationsMax: number;
  /** A batch is closed once it reaches this size. A single larger operation is still accepted. */
  readonly batchBytesMax: number;
  /** The memory that the queue may use once the disk has fallen behind. */
  readonly backlogBytesMax: number;
}

const defaults: GroupCommitOptions = {
  batchOperationsMax: 1024,
  batchBytesMax: 8 * 2 ** 20,
  backlogBytesMax: 64 * 2 ** 20,
};
/** The approximate memory that a waiting operation holds in addition to its key and value. */
const operationBytes = 1024;
/** A queue that is written within this time is a burst, not a backlog. */
const backlogMs = 1_000;

class Batch {
  readonly operations: EngineOperation[] = [];
  /** True if any operation requires an fsync. */
  sync = false;
  isRecorded: boolean | undefined;
  /** The total size of the keys and values. */
  bytes = 0;
  openedMs = 0;
  readonly done: PromiseWithResolvers<void> = Promise.withResolvers();
}

export class GroupCommit implements DiskLoad {
  readonly #engine: StorageEngine;
  readonly #env: Env;
  readonly #observe: ((batch: CommittedBatch) => void) | undefined;
  readonly #onQueued: ((bytes: number) => void) | undefined;
  readonly #options: GroupCommitOptions;
  readonly #failureListeners: ((error: EngineError) => void)[] = [];
  #onBatchEnd: ((written: Promise<void>) => readonly EngineOperation[]) | undefined;
  /** Only the last batch accepts new operations. */
  #queue: Batch[] = [];
  #queuedBytes = 0;
  #queuedOperations = 0;
  #running: Batch | undefined;
  #runningSinceMs = 0;
  #lastSyncMs = 0;
  #previousSyncMs = 0;
  /** The completion promise of the most recently queued batch. It may already have resolved. */
  #lastDone: Promise<void> | undefined;
  /**
   * The number of batches written without an fsync. It starts at 1, because the previous run may have left unsynced writes.
   * `#flushed` is the number of these batches that have since been flushed.
   */
  #unsynced = 1;
  #flushed = 0;
  #busy = false;
  #failure: EngineError | undefined;
  #ended: EngineError | undefined;
  #stopping: Promise<void> | undefined;

  constructor(
    deps: {
      readonly engine: StorageEngine;
      readonly env: Env;
      readonly observe?: (batch: CommittedBatch) => void;
      /** Called with the size of each operation. `observe` reports the same bytes again once they are written. */
      readonly onQueued?: ((bytes: number) => void) | undefined;
    },
    options: Partial<GroupCommitOptions> = {},
  ) {
    this.#engine = deps.engine;
    this.#env = deps.env;
    this.#observe = deps.observe;
    this.#onQueued = deps.onQueued;
    this.#options = { ...defaults, ...options };
    void deps.engine.failed?.then((error) => this.#fail(error, []));
  }

  /** The first write error. All later writes fail with it, and the node should exit. */
  get failure(): EngineError | undefined {
    return this.#failure;
  }

  /** The total size of the queued keys and values. */
  get queuedBytes(): number {
    return this.#queuedBytes;
  }

  get delayMs(): number {
    const runningMs = this.#running === undefined ? 0 : this.#env.clock.monotonicMs() - this.#runningSinceMs;
    return diskDelayMs(this.#previousSyncMs, this.#lastSyncMs, runningMs);
  }

  get pendingMs(): number {
    const oldest = this.#running ?? this.#queue[0];
    return oldest === undefined ? 0 : this.#env.clock.monotonicMs() - oldest.openedMs;
  }

  get isBacklogged(): boolean {
    const bytes = this.#queuedBytes + this.#queuedOperations * operationBytes;
    return bytes > this.#options.backlogBytesMax && this.pendingMs >= backlogMs;
  }

  /** Calls `listener` when the first write fails, or immediately if one already has. */
  onFailure(listener: (error: EngineError) => void): void {
    if (this.#failure === undefined) this.#failureListeners.push(listener);
    else listener(this.#failure);
  }

  /** Sets the function that supplies each batch's last operations. They are atomic with the batch's other operations. */
  onBatchEnd(supply: (written: Promise<void>) => readonly EngineOperation[]): void {
    this.#onBatchEnd = supply;
  }

  /**
   * Queues an operation. With `sync`, it resolves after the fsync. Without `sync`, it resolves once the operation would survive a
   * process crash. After an EngineError, the outcome is unknown and all later writes fail with the same error. Operations in the
   * same batch share one promise. `paired` is atomic with `operation`.
   */
  write(
    operation: EngineOperation,
    { sync, isRecorded }: WriteOptions,
    paired?: EngineOperation,
  ): Promise<void> {
    const rejected = this.#failure ?? this.#ended;
    if (rejected !== undefined) return Promise.reject(rejected);
    const batch = this.#openBatch();
    if (sync) batch.sync = true;
    if (isRecorded) batch.isRecorded = true;
    if (!this.#busy) {
      this.#busy = true;
      // Wait for the end of the tick, so that all of its writes share the batch.
      this.#env.timers.endOfTick(() => void this.#writeBatches());
    }
    this.#append(batch, operation);
    if (paired !== undefined) this.#append(batch, paired);
    return batch.done.promise;
  }

  #append(batch: Batch, operation: EngineOperation): void {
    const bytes = operation.key.length + (operation.kind === 'put' ? operation.value.length : 0);
    batch.operations.push(operation);
    batch.bytes += bytes;
    this.#queuedBytes += bytes;
    this.#queuedOperations++;
    this.#onQueued?.(bytes);
  }

  #endBatch(batch: Batch): void {
    if (this.#onBatchEnd === undefined) return;
    for (const operation of this.#onBatchEnd(batch.done.promise)) this.#append(batch, operation);
  }

  /** Calls `StorageEngine.removeRange` if the engine has it. Doesn't block other writes. */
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

  #openBatch(): Batch {
    const last = this.#queue.at(-1);
    const { batchOperationsMax, batchBytesMax } = this.#options;
    if (
      last !== undefined &&
      last.operations.length < batchOperationsMax &&
      last.bytes < batchBytesMax &&
      // Fault injection point. Starting a new batch early is safe because callers can't assume that their writes share a batch.
      !this.#env.rarePath('group-commit-cut-short')
    )
      return last;
    if (last !== undefined) this.#endBatch(last);
    const batch = new Batch();
    batch.openedMs = this.#env.clock.monotonicMs();
    this.#queue.push(batch);
    this.#lastDone = batch.done.promise;
    return batch;
  }

  /** Resolves when all previously queued operations are written, but not necessarily fsynced. Rejects with EngineError. */
  async written(): Promise<void> {
    await this.#lastDone?.catch(() => undefined);
    const rejected = this.#failure ?? this.#ended;
    if (rejected !== undefined) throw rejected;
  }

  /**
   * Makes all previously queued operations durable. A synced write doesn't guarantee this, because the LSM engine can persist that
   * write and still lose an older unsynced one. Rejects with EngineError.
   */
  async flush(): Promise<void> {
    await this.written();
    const unsynced = this.#unsynced;
    // Skip an unnecessary flush, which could force the LSM engine to write a table.
    if (unsynced === this.#flushed) return;
    try {
      await this.#engine.flush();
    } catch (cause) {
      // Acknowledged buffered writes may have been lost, so stop the store as if a write had failed.
      const error = engineError(cause, 'flushing', 'the store');
      // Wait for any in-flight write first. If that write also fails, its error is recorded as the cause.
      await this.#idle();
      if (error.code !== 'closed' && this.#failure === undefined) this.#fail(error, []);
      throw error;
    }
    this.#flushed = Math.max(this.#flushed, unsynced);
  }

  /**
   * Rejects all further operations with `error`, writes the operation `last`, and then notifies the failure listeners. Does nothing
   * if the store has already failed.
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
   * Drains the queue, flushes, and then writes `last`. Because everything else is durable by then, `last` can safely record a clean
   * shutdown. Later writes are rejected, because a power failure could lose them even though the shutdown was recorded as clean. If
   * the store has failed, `last` is not written.
   */
  async end(last: EngineOperation): Promise<void> {
    this.#ended ??= new EngineError('closed', 'the store is being closed');
    await this.#idle();
    // Wait for the final write of `stop`, if there is one. `stop` reports any error from that write to its own caller.
    await this.#stopping?.catch(() => undefined);
    if (this.#failure !== undefined) return;
    await this.#engine.flush();
    if (this.#failure !== undefined) return;
    await this.#engine.write([last], { sync: true });
  }

  /** Resolves when every queued operation has been stored or rejected. */
  async #idle(): Promise<void> {
    while (this.#busy) await yieldToEventLoop(this.#env.timers);
  }

  async #writeBatches(): Promise<void> {
    for (;;) {
      const batch = this.#queue.shift();
      if (batch === undefined) break;
      if (this.#queue.length === 0) this.#endBatch(batch);
      const { operations, bytes, sync, isRecorded, done } = batch;
      this.#queuedBytes -= bytes;
      this.#queuedOperations -= operations.length;
      this.#running = batch;
      this.#runningSinceMs = this.#env.clock.monotonicMs();
      try {
        await this.#engine.write(operations, { sync, isRecorded });
      } catch (cause) {
        this.#fail(engineError(cause, 'writing to', 'the store'), [batch]);
        break;
      }
      const tookMs = this.#env.clock.monotonicMs() - this.#runningSinceMs;
      if (sync) {
        this.#previousSyncMs = this.#lastSyncMs;
        this.#lastSyncMs = tookMs;
      } else this.#unsynced++;
      done.resolve();
      this.#observe?.({ operations: operations.length, bytes, sync, seconds: tookMs / 1000 });
    }
    this.#running = undefined;
    this.#busy = false;
  }

  #fail(error: EngineError, batches: readonly Batch[]): void {
    // If the store was stopped while this batch was in flight, keep the original error.
    const isFirst = this.#failure === undefined;
    this.#rejectAll(this.#failure ?? error, batches);
    if (isFirst) for (const listener of this.#failureListeners) listener(error);
  }

  #rejectAll(error: EngineError, batches: readonly Batch[]): void {
    this.#failure = error;
    const rejected = [...batches, ...this.#queue];
    this.#queue = [];
    this.#queuedBytes = 0;
    this.#queuedOperations = 0;
    for (const { done } of rejected) done.reject(error);
  }
}
