/**
 * Sends records to a cluster through all endpoints in parallel. Unacknowledged records are resent, possibly to another node. That
 * is safe because merging a record is idempotent.
 */

import { setImmediate } from 'node:timers/promises';
import type { ImportResponse } from '../gen/kindred/v1/export.ts';
import { ItemStatus } from '../gen/kindred/v1/types.ts';
import type { ClusterClient } from '../toolkit/client/client.ts';
import { CallFailure, itemFailure } from '../toolkit/client/failure.ts';
import { ExportNode, pieceMessages, recordsMessage } from './export-stream.ts';
import { recordBytes } from './record-json.ts';
import type { RecordLine } from './record-lines.ts';
import { isTransientFailure, RetryBudget } from './retry-budget.ts';

export interface ImportTotals {
  /** Records that were merged into the cluster. */
  merged: number;
  /** How many of the merged records the cluster already had. */
  contained: number;
  /** The number of linearizable keys that were skipped because they already had a different value. */
  kept: number;
  failed: number;
  /** The messages of the first few failures. */
  readonly failures: string[];
  /** The number of consecutive records, from the start of the input, that have been processed. */
  done: number;
}

export interface EncodedRecord extends Pick<RecordLine, 'place'> {
  /** An encoded `ExportedRecord`. */
  readonly bytes: Uint8Array;
}

/** The lines of an export, or batches of records that are already encoded. */
export type ImportInput = AsyncIterable<RecordLine | readonly EncodedRecord[]>;

/** A batch of records, or a single large record. */
interface Chunk {
  readonly number: number;
  /** The number of input lines in the chunk. It stays the same if only some of the records are requeued. */
  readonly lines: number;
  readonly records: readonly EncodedRecord[];
}

interface SentMessage {
  readonly chunk: Chunk;
  /** True if more pieces of the same record follow. */
  readonly continues: boolean;
}

interface Sending {
  readonly unanswered: SentMessage[];
  /** Wakes the sender when a response arrives. */
  answered: () => void;
  isOver: boolean;
}

const chunkRecordsMax = 500;
const chunkBytes = 512 * 1024;
/** The size of the pieces in which a large record is sent. A record up to this size is sent whole. */
const pieceBytes = 3 * 1024 * 1024;
/** The maximum number of unacknowledged messages. A limit of two lets the node process one message while the next is in flight. */
const outstandingMax = 2;
const failuresShownMax = 10;

export interface ImportRunOptions {
  /** Overrides the bucket of each line. Encoded records are sent as they are. */
  readonly bucket: string | undefined;
  /** The key group for the lines that have none. */
  readonly group?: string | undefined;
  readonly signal: AbortSignal;
  readonly onProgress: (totals: ImportTotals) => void;
}

export class ImportRun {
  readonly totals: ImportTotals = { merged: 0, contained: 0, kept: 0, failed: 0, failures: [], done: 0 };
  readonly #client: ClusterClient;
  readonly #input: AsyncIterator<RecordLine | readonly EncodedRecord[]>;
  /** The input that has been read but is not in a chunk yet, in reverse order. */
  #unchunked: (RecordLine | EncodedRecord)[] = [];
  readonly #options: ImportRunOptions;
  readonly #waiting: Chunk[] = [];
  /** The line counts of chunks that finished out of order, by chunk number. */
  readonly #doneAhead = new Map<number, number>();
  /** Aborted to stop waiting for unresponsive nodes, once the import completes or hits an error that every node would return. */
  readonly #end = new AbortController();
  /** Combines `#end` with the caller's signal. */
  readonly #over: AbortSignal;
  #reading: Promise<void> = Promise.resolve();
  #isRead = false;
  /** The error that occurred while reading the input, if any. The lines that were read before the error are still imported. */
  #unread: unknown;
  #chunks = 0;
  #chunksDone = 0;
  /** The number of the first unfinished chunk. */
  #firstOpen = 0;

  constructor(client: ClusterClient, input: ImportInput, options: ImportRunOptions) {
    this.#client = client;
    this.#input = input[Symbol.asyncIterator]();
    this.#options = options;
    this.#over = AbortSignal.any([options.signal, this.#end.signal]);
  }

  /** Resolves when the import is done or the signal is aborted. Rejects with CallFailure, or with an error from the input. */
  async run(): Promise<ImportTotals> {
    const { signal } = this.#options;
    let endpoints = this.#client.endpoints;
    while (!signal.aborted && !this.#isDone) {
      const ended = await Promise.allSettled(endpoints.map((endpoint) => this.#work(endpoint)));
      const failures = ended.flatMap((one): unknown[] => (one.status === 'rejected' ? [one.reason] : []));
      endpoints = endpoints.filter((_, at) => ended[at]?.status === 'fulfilled');
      // An unreachable node isn't fatal, because the remaining nodes take over its work.
      const other = failures.find((failure) => !isNodeSpecific(failure));
      if (other !== undefined || endpoints.length === 0) throw other ?? failures[0];
      // A failed stream may still be requeuing the chunk that it was about to send.
      await setImmediate();
      this.#checkNothingLost();
    }
    if (this.#unread !== undefined) throw this.#unread;
    return this.totals;
  }

  get #isDone(): boolean {
    return this.#isRead && this.#chunksDone === this.#chunks;
  }

  /** Asserts that unfinished chunks have been requeued. If one were lost, the import would never finish. */
  #checkNothingLost(): void {
    if (this.#isRead && !this.#isDone && this.#waiting.length === 0 && !this.#options.signal.aborted)
      throw new Error('assertion failed: some records are neither imported nor waiting');
  }

  async #work(endpoint: string): Promise<void> {
    const retryBudget = new RetryBudget(this.#over);
    const node = new ExportNode(this.#client, endpoint);
    try {
      while ((await this.#isAnyLeft()) && !this.#over.aborted) {
        const failure = await this.#stream(node, retryBudget);
        if (failure !== undefined) await retryBudget.pause(failure);
      }
      if (this.#isDone) this.#end.abort();
    } catch (error) {
      if (!isNodeSpecific(error)) this.#end.abort();
      throw error;
    } finally {
      node.close();
    }
  }

  /** Resolves when nothing is left to send, or with a transient failure. */
  async #stream(node: ExportNode, retryBudget: RetryBudget): Promise<CallFailure | undefined> {
    const { signal } = this.#options;
    const sending: Sending = { unanswered: [], answered: () => {}, isOver: false };
    const { unanswered } = sending;
    try {
      await node.connect(this.#over);
      // Streams to other nodes may have taken all the remaining chunks while this stream was connecting.
      if (!(await this.#isAnyLeft()) || this.#over.aborted) return undefined;
      for await (const response of node.import(this.#messages(sending), signal)) {
        const sent = unanswered.shift() as SentMessage;
        const passing = sent.continues ? undefined : this.#take(sent.chunk, response, node.endpoint);
        if (passing === undefined) retryBudget.renew();
        else await retryBudget.pause(passing);
        sending.answered();
      }
      return undefined;
    } catch (error) {
      this.#waiting.push(...new Set(unanswered.map(({ chunk }) => chunk)));
      if (signal.aborted) return undefined;
      if (error instanceof CallFailure && isTransientFailure(error)) return error;
      throw error;
    } finally {
      sending.isOver = true;
      sending.answered();
    }
  }

  /** Yields a stream's messages. It starts only after the connection is up, so an unresponsive node doesn't tie up any chunks. */
  async *#messages(sending: Sending): AsyncGenerator<Uint8Array, void, undefined> {
    const { unanswered } = sending;
    for (let chunk = await this.#next(); chunk !== undefined; chunk = await this.#next()) {
      if (sending.isOver) {
        // The stream failed while this chunk was being read.
        this.#waiting.push(chunk);
        return;
      }
      const messages = messagesOf(chunk);
      for (const [index, message] of messages.entries()) {
        unanswered.push({ chunk, continues: index < messages.length - 1 });
        yield message;
        while (unanswered.length >= outstandingMax && !sending.isOver)
          await new Promise<void>((resolve) => {
            sending.answered = resolve;
          });
        if (sending.isOver) return;
      }
    }
  }

  /**
   * Adds a chunk's results to the totals. Requeues the records that had a transient failure, and returns that failure. Throws if a
   * failure would affect all records.
   */
  #take(
    chunk: Chunk,
    { merged, contained, kept, failures }: ImportResponse,
    endpoint: string,
  ): CallFailure | undefined {
    const { totals } = this;
    totals.merged += merged;
    totals.contained += contained;
    totals.kept += kept;
    const again: EncodedRecord[] = [];
    let passing: CallFailure | undefined;
    for (const { index, status } of failures) {
      const record = chunk.records[index] as EncodedRecord;
      const failure = itemFailure(status ?? ItemStatus.create(), endpoint);
      if (isTransientFailure(failure)) {
        passing = failure;
        again.push(record);
      } else if (affectsAllRecords(failure)) throw failure;
      else this.#failed(record.place, failure.message);
    }
    if (again.length > 0) this.#waiting.push({ ...chunk, records: again });
    else this.#finished(chunk);
    this.#options.onProgress(totals);
    return passing;
  }

  #failed(place: string, message: string): void {
    const { totals } = this;
    totals.failed++;
    if (totals.failures.length < failuresShownMax) totals.failures.push(`${place}: ${message}`);
  }

  #finished({ number, lines }: Chunk): void {
    this.#chunksDone++;
    this.#doneAhead.set(number, lines);
    for (;;) {
      const done = this.#doneAhead.get(this.#firstOpen);
      if (done === undefined) return;
      this.#doneAhead.delete(this.#firstOpen++);
      this.totals.done += done;
    }
  }

  /** Returns the next chunk, or `undefined` if the only remaining chunks are in flight on other streams. */
  async #next(): Promise<Chunk | undefined> {
    while (await this.#isAnyLeft()) {
      // Another stream that waited for the same read may have taken the chunk.
      const chunk = this.#waiting.shift();
      if (chunk !== undefined) return chunk;
    }
    return undefined;
  }

  async #isAnyLeft(): Promise<boolean> {
    while (this.#waiting.length === 0 && !this.#isRead && !this.#over.aborted) {
      // Serialize reads, so that each chunk has consecutive lines.
      this.#reading = this.#reading.then(() => (this.#waiting.length === 0 ? this.#read() : undefined));
      await this.#reading;
    }
    return this.#waiting.length > 0;
  }

  async #read(): Promise<void> {
    let records: EncodedRecord[] = [];
    let lines = 0;
    let bytes = 0;
    const end = (): void => {
      const chunk = { number: this.#chunks++, lines, records };
      if (records.length > 0) this.#waiting.push(chunk);
      else this.#finished(chunk);
    };
    while (!this.#isRead && !this.#options.signal.aborted && lines < chunkRecordsMax && bytes < chunkBytes) {
      const value = this.#unchunked.pop();
      if (value === undefined) {
        await this.#readInput();
        continue;
      }
      const record = 'bytes' in value ? value : this.#encoded(value);
      if (record !== undefined && record.bytes.length > chunkBytes && lines > 0) {
        end();
        records = [];
        lines = 0;
      }
      lines++;
      if (record === undefined) continue;
      records.push(record);
      bytes += record.bytes.length;
    }
    if (lines > 0) end();
  }

  async #readInput(): Promise<void> {
    try {
      const { done, value } = await this.#input.next();
      if (done === true) this.#isRead = true;
      else this.#unchunked = 'text' in value ? [value] : value.toReversed();
    } catch (error) {
      this.#unread = error;
      this.#isRead = true;
    }
  }

  #encoded({ text, place }: RecordLine): EncodedRecord | undefined {
    try {
      return { bytes: recordBytes(text, this.#options.bucket, this.#options.group), place };
    } catch (error) {
      this.#failed(place, (error as Error).message);
      return undefined;
    }
  }
}

function messagesOf({ records }: Chunk): readonly Uint8Array[] {
  const [first] = records;
  if (first !== undefined && records.length === 1 && first.bytes.length > pieceBytes)
    return pieceMessages(first.bytes, pieceBytes);
  return [recordsMessage(records.map(({ bytes }) => bytes))];
}

/** Returns true if another node might succeed. */
function isNodeSpecific(failure: unknown): boolean {
  return failure instanceof CallFailure && failure.isEndpointSpecific;
}

/** Returns true for a failure that would repeat for every record, such as a missing permission or bucket. */
function affectsAllRecords({ code, reason }: CallFailure): boolean {
  return code === 'PERMISSION_DENIED' || code === 'UNAUTHENTICATED' || reason === 'BUCKET_UNKNOWN';
}
