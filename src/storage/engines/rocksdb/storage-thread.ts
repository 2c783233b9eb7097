/**
 * The main thread's side of the storage thread (rocksdb-worker.ts). The thread starts calls in the order in which they were made,
 * so a cursor's snapshot contains no batch that was written after the cursor was opened.
 */

import { extname } from 'node:path';
import { Worker } from 'node:worker_threads';
import { RenewedMap } from '../../../core/renewed-map.ts';
import type { EngineOperation, KeyRange } from '../../engine.ts';
import { FieldWriter } from './packed-fields.ts';
import type { DatabaseSettings } from './rocksdb-binding.ts';

/** What a cursor does with its entries: it returns all of them, returns only the last one of each page, or deletes them. */
export type CursorAction = 'read' | 'verify' | 'remove';

export interface CursorStart {
  /** The packed lower and upper bounds of each range. */
  readonly bounds: ArrayBuffer;
  readonly reverse: boolean;
  readonly keysOnly: boolean;
}

export interface Page {
  /** The packed keys and values. */
  readonly fields: ArrayBuffer;
  /** For the action `read`, the index of each entry's range. */
  readonly ranges: readonly number[];
  /** The number of entries that the cursor visited. It can be 0 even if more pages follow. */
  readonly count: number;
  readonly isLast: boolean;
}

export type ThreadCall =
  | { readonly kind: 'ready' | 'close' }
  | {
      readonly kind: 'write';
      /** The shared memory that holds the batch, unless it is the same as for the previous batch. */
      readonly buffer: ArrayBufferLike | undefined;
      readonly length: number;
      readonly sync: boolean;
      readonly isRecorded: boolean;
    }
  | { readonly kind: 'apply'; readonly buffer: ArrayBuffer; readonly sync: boolean }
  | {
      readonly kind: 'page';
      readonly cursor: number;
      readonly start: CursorStart | undefined;
      readonly action: CursorAction;
      readonly entriesMax: number;
      /** The number of time slices that the page may take. */
      readonly slicesMax: number;
    }
  | { readonly kind: 'release'; readonly cursor: number }
  /** The thread sets `outcome` to 1 on success, and to 2 on failure. */
  | { readonly kind: 'reopen'; readonly outcome: Int32Array };

export interface ThreadRequest {
  readonly id: number;
  readonly call: ThreadCall;
}

export interface ThreadReply {
  readonly id: number;
  readonly page?: Page | undefined;
  readonly error?: string;
}

/** A source file in a checkout, or a bundle entry point in the published package. */
const program = new URL(`rocksdb-worker${extname(import.meta.url)}`, import.meta.url);
const pageEntriesMax = 1_024;
/** A message between the threads costs as much as a slice's worth of tiny entries. */
const denseSlicesMax = 8;
/** The main thread can't handle signals or timers while it waits. */
const reopenMsMax = 30_000;

export class StorageThread {
  readonly #worker: Worker;
  readonly #calls = new RenewedMap<number, PromiseWithResolvers<Page | undefined>>();
  readonly #batch = new FieldWriter((bytes) => new SharedArrayBuffer(bytes));
  readonly #exit = Promise.withResolvers<Error>();
  #lastId = 0;
  #ended: Error | undefined;

  private constructor(settings: DatabaseSettings) {
    this.#worker = new Worker(program, {
      workerData: settings,
      // Some of the process's flags, such as --input-type, would keep the thread from starting.
      execArgv: [],
      resourceLimits: { maxYoungGenerationSizeMb: 3 },
    });
    this.#worker.on('message', (reply: ThreadReply) => this.#settle(reply));
    this.#worker.on('error', (error: Error) => this.#end(error));
    this.#worker.on('exit', () => this.#end(new Error('the storage thread has stopped')));
  }

  /** Resolves when the thread has opened the database and replayed its logs. */
  static async start(settings: DatabaseSettings): Promise<StorageThread> {
    const thread = new StorageThread(settings);
    await thread.#call({ kind: 'ready' });
    return thread;
  }

  /** Resolves with the reason when the thread ends, whether it was stopped or has crashed. */
  get ended(): Promise<Error> {
    return this.#exit.promise;
  }

  /** Commits a batch. With `sync`, it also makes all earlier batches durable. Only one write may be in flight. */
  write(operations: readonly EngineOperation[], sync: boolean, isRecorded: boolean): Promise<unknown> {
    const batch = this.#batch;
    const known = batch.buffer;
    batch.clear();
    batch.addOperations(operations);
    const buffer = batch.buffer === known ? undefined : batch.buffer;
    return this.#call({ kind: 'write', buffer, length: batch.length, sync, isRecorded });
  }

  /** Like `write`, for packed operations that fill their buffer, which moves to the thread. Several calls may be in flight. */
  apply({ buffer }: Uint8Array<ArrayBuffer>, sync: boolean): Promise<unknown> {
    return this.#call({ kind: 'apply', buffer, sync }, [buffer]);
  }

  /** Runs a cursor with the first range's options. The first page has up to `expected` entries, and later pages can be larger. */
  async *pages(
    action: CursorAction,
    ranges: readonly KeyRange[],
    expected: number = pageEntriesMax,
  ): AsyncGenerator<Page, void> {
    const { limit = Number.POSITIVE_INFINITY, reverse = false, keysOnly = false } = ranges[0] ?? {};
    const slicesMax = ranges[0]?.isDense === true ? denseSlicesMax : 1;
    const cursor = ++this.#lastId;
    let start: CursorStart | undefined = { bounds: packBounds(ranges), reverse, keysOnly };
    let isDone = false;
    try {
      for (let count = 0; count < limit && !isDone; start = undefined) {
        const entriesMax = Math.min(Math.max(1, expected, count), limit - count, pageEntriesMax);
        const page = (await this.#call({
          kind: 'page',
          cursor,
          start,
          action,
          entriesMax,
          slicesMax,
        })) as Page;
        count += page.count;
        isDone = page.isLast;
        yield page;
      }
    } finally {
      // A release fails only if the database is closed, which releases every cursor.
      if (!isDone) this.#call({ kind: 'release', cursor }).catch(() => undefined);
    }
  }

  /**
   * Closes and opens the database, and then calls `onOpen`. It blocks until then, so that no get finds the database closed. No other
   * handle may be open, and no call in flight.
   */
  async reopen(onOpen: () => void): Promise<void> {
    const outcome = new Int32Array(new SharedArrayBuffer(4));
    const reply = this.#call({ kind: 'reopen', outcome });
    if (this.#ended === undefined && Atomics.wait(outcome, 0, 0, reopenMsMax) === 'timed-out')
      this.#end(new Error('the disk did not respond while the database was being reopened'));
    await Promise.all([reply, (async () => Atomics.load(outcome, 0) === 1 && onOpen())()]);
  }

  /** Closes the database and ends the thread. No write may be in flight. */
  async stop(): Promise<void> {
    try {
      await this.#call({ kind: 'close' });
    } finally {
      this.#end(new Error('the storage thread has stopped'));
      await this.#worker.terminate();
    }
  }

  #call(call: ThreadCall, moved?: readonly ArrayBuffer[]): Promise<Page | undefined> {
    if (this.#ended !== undefined) return Promise.reject(this.#ended);
    const id = ++this.#lastId;
    const reply = Promise.withResolvers<Page | undefined>();
    // The thread keeps the process alive only while a call is in flight.
    if (this.#calls.size === 0) this.#worker.ref();
    this.#calls.set(id, reply);
    this.#worker.postMessage({ id, call } satisfies ThreadRequest, moved);
    return reply.promise;
  }

  #settle({ id, page, error }: ThreadReply): void {
    const reply = this.#calls.get(id);
    if (reply === undefined) return;
    this.#calls.delete(id);
    if (this.#calls.size === 0) this.#worker.unref();
    if (error === undefined) reply.resolve(page);
    else reply.reject(new Error(error));
  }

  #end(error: Error): void {
    this.#ended ??= error;
    this.#exit.resolve(error);
    for (const { reject } of this.#calls.values()) reject(this.#ended);
    this.#calls.clear();
  }
}

function packBounds(ranges: readonly KeyRange[]): ArrayBuffer {
  const bounds = new FieldWriter();
  for (const { from, to } of ranges) {
    bounds.add(from);
    bounds.add(to);
  }
  return bounds.copy().buffer;
}
