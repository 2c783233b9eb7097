/**
 * Writes entries through a Pipeline stream, at the consistency level and durability of their bucket.
 *
 * All entries go through one endpoint. If it fails, the next endpoint takes over. Entries with the same key are sent one at a time,
 * so the last entry in the file wins and no siblings are created.
 */

import { randomBytes } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { ExportNode } from '../backup/export-stream.ts';
import { isOutdated, isTransientFailure, RetryBudget } from '../backup/retry-budget.ts';
import { groupedRecordKeyOf, recordKeyOf } from '../core/layout/record-key.ts';
import { type Hash64, tokenOf } from '../core/layout/token.ts';
import { RenewedMap } from '../core/renewed-map.ts';
import type { Operation, OperationResult, PipelineRequest, PutRequest } from '../gen/kindred/v1/kv.ts';
import {
  BlindWrite,
  ConsistencyLevel,
  type Key,
  ReadOptions,
  WriteOptions,
} from '../gen/kindred/v1/types.ts';
import { durationOfMs } from '../grpc-server/protobuf-time.ts';
import type { ClusterClient } from '../toolkit/client/client.ts';
import { CallFailure, itemFailure } from '../toolkit/client/failure.ts';
import type { Entry } from './row-mapping.ts';
import { WriteQueue } from './write-queue.ts';

export interface WriteTarget {
  readonly bucket: string;
  readonly blind: BlindWrite;
  /** The TTL for entries that have no expiry of their own. */
  readonly ttlMs: number | undefined;
  /**
   * True if every write carries a request ID. If false, the writer reads the key before it retries a write whose outcome is
   * unknown. The retry uses the context of that read, so it supersedes the first attempt.
   */
  readonly hasRequestIds: boolean;
  /** A cluster map version that includes the bucket. */
  readonly mapVersion: number;
  /** The function that places keys on the ring. */
  readonly hash: Hash64;
}

/** The result of one entry. `kept` means that the key kept its existing value. A CallFailure applies only to this entry. */
export type WriteOutcome = 'written' | 'kept' | CallFailure;

interface Write {
  readonly entry: Entry;
  readonly name: string;
  /** The key's position on the hash ring: the upper 32 bits of its token. */
  readonly position: number;
  readonly onEnd: (outcome: WriteOutcome) => void;
  /** The next entry with the same key. */
  next: Write | undefined;
  requestId: Uint8Array | undefined;
  isInDoubt: boolean;
  /** The context for a retry that has no request ID. It comes from reading the key just before the retry. */
  context: Uint8Array | undefined;
  isReading: boolean;
}

/** The maximum number of writes in flight. It is twice what a node processes at once, so that the node is never idle. */
const sentMax = 2048;
/** The maximum number of unfinished writes, sent or not. It also limits the size of the blocks that `WriteQueue` sorts. */
const openMax = 32 * 1024;
const openBytesMax = 16 * 1024 * 1024;
const messageOperationsMax = 512;
const messageBytes = 1024 * 1024;
const noMetadata = {};
const noBytes = new Uint8Array(0);
const readAll = ReadOptions.create({
  strength: { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_ALL },
  // The last level lets an import continue while another region is unreachable.
  fallback: [ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM, ConsistencyLevel.CONSISTENCY_LEVEL_LOCAL_QUORUM],
  omitData: true,
});

export class BulkWriter {
  /**
   * The number of writes that may have left a sibling. They were retried without a request ID, and the first attempt may be stored
   * on a replica that couldn't be read.
   */
  possibleSiblings = 0;
  readonly #client: ClusterClient;
  readonly #target: WriteTarget;
  readonly #stop = new AbortController();
  readonly #retryBudget = new RetryBudget(this.#stop.signal);
  /** Emits `change` to wake every loop that is waiting for writes or for room. */
  readonly #events = new EventEmitter();
  readonly #running: Promise<void>;
  /** The last unfinished write of each key. */
  readonly #lastOfKey = new RenewedMap<string, Write>();
  readonly #ready = new WriteQueue<Write>(() => performance.now());
  #open = 0;
  #openBytes = 0;
  #inDoubt = 0;
  #nextId = 0;
  #failure: unknown;
  #isSending = true;

  constructor(client: ClusterClient, target: WriteTarget) {
    this.#client = client;
    this.#target = target;
    this.#running = this.#run().catch((error: unknown) => {
      this.#failure = error;
      this.stop();
    });
  }

  /** Aborted when the writer has stopped or failed. */
  get stopped(): AbortSignal {
    return this.#stop.signal;
  }

  get isFull(): boolean {
    return this.#open >= openMax || this.#openBytes >= openBytesMax;
  }

  /** True if an unfinished write may have been applied. */
  get hasUnknown(): boolean {
    return this.#inDoubt > 0;
  }

  /** Queues a write, which is sent after the next call to `flush`. `name` is a string that uniquely identifies the key. */
  add(entry: Entry, name: string, onEnd: (outcome: WriteOutcome) => void): void {
    const { bucket, blind, hash } = this.#target;
    const { group, key } = entry;
    const recordKey = group === undefined ? recordKeyOf(bucket, key) : groupedRecordKeyOf(bucket, group, key);
    const write: Write = {
      entry,
      name,
      // Don't sort writes that add siblings. If they were sent out of file order, a resumed import would resend some rows that were
      // already written, and create duplicate siblings.
      position: blind === BlindWrite.BLIND_WRITE_ADD_SIBLING ? 0 : tokenOf(hash, recordKey).high,
      onEnd,
      next: undefined,
      requestId: this.#target.hasRequestIds ? newRequestId() : undefined,
      isInDoubt: false,
      context: undefined,
      isReading: false,
    };
    if (this.#open++ === 0) this.#retryBudget.renew();
    this.#openBytes += key.length + entry.data.length;
    const before = this.#lastOfKey.get(name);
    if (before === undefined) this.#ready.add(write);
    else before.next = write;
    this.#lastOfKey.set(name, write);
  }

  /** Starts sending the queued writes, and waits until the queue has room for another full batch. */
  async flush(): Promise<void> {
    this.#events.emit('change');
    const hasRoom = (): boolean =>
      this.#open <= openMax - messageOperationsMax && this.#openBytes < openBytesMax;
    while (!hasRoom() && !this.stopped.aborted) await once(this.#events, 'change');
  }

  /** Waits until all writes have finished or the writer has stopped. Throws CallFailure. */
  async finish(): Promise<void> {
    this.#events.emit('change');
    while (this.#open > 0 && !this.stopped.aborted) await once(this.#events, 'change');
    this.stop();
    await this.#running;
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Drops the writes whose block hasn't started. Once the others finish, the import can resume right after them. */
  dropLaterBlocks(): void {
    for (const first of this.#ready.takeLaterBlocks())
      for (let write: Write | undefined = first; write !== undefined; write = write.next)
        this.#release(write);
    this.#events.emit('change');
  }

  /** Stops sending new writes. The writer stops once the writes in flight have completed. */
  stopSending(): void {
    this.#isSending = false;
  }

  /** Abandons the unfinished writes. */
  stop(): void {
    this.#stop.abort();
    this.#events.emit('change');
  }

  async #run(): Promise<void> {
    const { endpoints } = this.#client;
    for (let attempt = 0; ; attempt++) {
      while (this.#open === 0 && !this.stopped.aborted) await once(this.#events, 'change');
      if (this.stopped.aborted) return;
      const failure = await this.#stream(endpoints[attempt % endpoints.length] as string);
      if (failure !== undefined) await this.#retryBudget.pause(failure);
    }
  }

  /** Sends writes on one stream until the stream ends. If it ends with a retryable failure, returns that failure. */
  async #stream(endpoint: string): Promise<CallFailure | undefined> {
    const node = new ExportNode(this.#client, endpoint);
    const sent = new RenewedMap<number, Write>();
    const retries: Write[] = [];
    const ended = new AbortController();
    const signal = AbortSignal.any([this.stopped, ended.signal]);
    try {
      for await (const { results } of node.pipeline(this.#messages(sent, signal), signal)) {
        let failure: CallFailure | undefined;
        for (const result of results) {
          const write = sent.get(result.id) as Write;
          sent.delete(result.id);
          const failed = this.#handle(write, result, endpoint);
          if (failed === undefined) continue;
          retries.push(write);
          if (failure === undefined || !this.#isTransient(failed)) failure = failed;
        }
        if (failure !== undefined && (!this.#isTransient(failure) || failure.reason === 'STORAGE_FAILED'))
          throw failure;
        if (failure !== undefined) await this.#retryBudget.pause(failure);
        for (const write of retries.splice(0)) this.#ready.addFirst(write);
        if (!this.#isSending && sent.size === 0) this.stop();
        this.#events.emit('change');
      }
      return undefined;
    } catch (error) {
      if (this.stopped.aborted) return undefined;
      if (error instanceof CallFailure && this.#isTransient(error)) return error;
      throw error;
    } finally {
      ended.abort();
      node.close();
      for (const write of sent.values()) if (!write.isReading) this.#doubt(write);
      for (const write of [...sent.values(), ...retries]) this.#ready.addFirst(write);
      this.#events.emit('change');
    }
  }

  async *#messages(
    sent: RenewedMap<number, Write>,
    signal: AbortSignal,
  ): AsyncGenerator<PipelineRequest, void> {
    while (!signal.aborted) {
      const operations: Operation[] = [];
      let bytes = 0;
      const hasRoom = this.#isSending && sent.size <= sentMax - messageOperationsMax;
      while (hasRoom && operations.length < messageOperationsMax && bytes < messageBytes) {
        const write = this.#ready.take();
        if (write === undefined) break;
        // `ExportNode.pipeline` reads IDs as 32-bit numbers.
        const id = this.#nextId++ % 2 ** 31;
        sent.set(id, write);
        operations.push({ id, op: this.#operationOf(write), timeout: undefined });
        const { key, data, metadata } = write.entry;
        bytes += key.length + data.length + (metadata === undefined ? 0 : JSON.stringify(metadata).length);
      }
      if (operations.length > 0) yield { operations };
      else await once(this.#events, 'change');
    }
  }

  #operationOf({ entry, requestId, isInDoubt, context, isReading }: Write): Operation['op'] {
    const { bucket, blind } = this.#target;
    const { group, data, contentType, metadata = noMetadata, expiresMs, ttlMs = this.#target.ttlMs } = entry;
    const key: Key =
      group === undefined ? { bucket, key: entry.key } : { bucket, key: noBytes, group, groupKey: entry.key };
    if (isReading) return { $case: 'get', value: { key, options: readAll } };
    let expiry: PutRequest['expiry'];
    if (expiresMs !== undefined) expiry = { $case: 'expireTime', value: durationOfMs(expiresMs) };
    else if (ttlMs !== undefined) expiry = { $case: 'ttl', value: durationOfMs(ttlMs) };
    const value: PutRequest = {
      key,
      value: { data, contentType, metadata },
      causality:
        context === undefined ? { $case: 'blind', value: blind } : { $case: 'context', value: context },
      expiry,
      options: requestId && { ...defaultOptions, requestId, retry: isInDoubt },
    };
    return { $case: 'put', value };
  }

  /** Handles the result of a write. If the write failed in a way that isn't specific to its key, returns the failure. */
  #handle(write: Write, { status, result }: OperationResult, endpoint: string): CallFailure | undefined {
    if (status === undefined || status.code === 0) {
      if (result?.$case === 'get')
        this.#afterRead(write, result.value.context, result.value.report?.achieved);
      else this.#end(write, 'written');
      return undefined;
    }
    const failure = itemFailure(status, endpoint);
    if (write.isReading && failure.code === 'PERMISSION_DENIED') this.#afterRead(write, undefined, undefined);
    else if (failure.reason === 'KEY_EXISTS') this.#end(write, 'kept');
    else if (concernsOneKey(failure)) this.#end(write, write.isInDoubt ? failure.afterUnknown() : failure);
    else {
      if (failure.outcome === 'unknown') this.#doubt(write);
      return failure;
    }
    return undefined;
  }

  #afterRead(write: Write, context: Uint8Array | undefined, level: ConsistencyLevel | undefined): void {
    if (level !== ConsistencyLevel.CONSISTENCY_LEVEL_ALL) this.possibleSiblings++;
    write.context = context;
    write.isReading = false;
    this.#ready.addFirst(write);
  }

  #doubt(write: Write): void {
    if (!write.isInDoubt) this.#inDoubt++;
    write.isInDoubt = true;
    write.isReading = write.requestId === undefined;
  }

  #release({ entry }: Write): void {
    this.#open--;
    this.#openBytes -= entry.key.length + entry.data.length;
  }

  #end(write: Write, outcome: WriteOutcome): void {
    this.#release(write);
    if (write.isInDoubt) this.#inDoubt--;
    if (write.next === undefined) this.#lastOfKey.delete(write.name);
    else this.#ready.addFirst(write.next);
    this.#retryBudget.renew();
    write.onEnd(outcome);
  }

  #isTransient(failure: CallFailure): boolean {
    return isTransientFailure(failure) || isOutdated(failure, this.#target.mapVersion);
  }
}

const defaultOptions = WriteOptions.create();

/** Returns true if the failure is specific to one key. A full bucket, by contrast, rejects all keys. */
function concernsOneKey({ reason, detail }: CallFailure): boolean {
  if (reason === 'TOO_LARGE') return detail !== undefined && detail.field !== '';
  return ['INVALID_REQUEST', 'TYPE_MISMATCH', 'TOO_MANY_SIBLINGS', 'REQUEST_FORGOTTEN'].includes(reason);
}

let randomPool: Buffer = Buffer.alloc(0);

/** Returns a new request ID. Random bytes are generated in bulk, because one `randomBytes` call costs more than parsing a row. */
function newRequestId(): Uint8Array {
  if (randomPool.length === 0) randomPool = randomBytes(16 * 1024);
  const id = randomPool.subarray(0, 16);
  randomPool = randomPool.subarray(16);
  return id;
}
