/**
 * A Pipeline stream runs operations concurrently and responds in any order. Clients match results to operations by ID. Results that
 * are ready in the same tick are sent in one message.
 *
 * The stream stops starting operations and reading messages while it has `operationsMax` operations in flight or too many unsent
 * bytes, or while the node is at capacity. HTTP/2 flow control then blocks the client, so at most one message is queued.
 */

import type { LimitConfig } from '../../config/config.ts';
import { type Failure, invalid, OperationError, tooLarge } from '../../core/coordinator/failure.ts';
import { RenewedSet } from '../../core/renewed-map.ts';
import type { Env } from '../../env/env.ts';
import type {
  Operation,
  OperationResult,
  PipelineRequest,
  PipelineResponse,
} from '../../gen/kindred/v1/kv.ts';
import type { ItemStatus } from '../../gen/kindred/v1/types.ts';
import type { Admission } from '../../grpc-server/admission.ts';
import { type DeadlineOptions, workMs } from '../../grpc-server/deadline.ts';
import { microsOfDuration } from '../../grpc-server/protobuf-time.ts';
import type { DuplexCall, DuplexListener } from '../../grpc-server/service.ts';
import type { ForwardedOperations } from './forwarded-operation.ts';
import { weightOfValue } from './merged-value.ts';
import { type Circumstances, fromClient } from './operation.ts';

export interface PipelineOptions extends DeadlineOptions {
  /** The maximum number of in-flight operations per stream, including those whose results are still unsent. */
  readonly operationsMax: number;
  readonly limits: Pick<LimitConfig, 'batchBytesMax'>;
}

export interface PipelineDependencies {
  readonly env: Env;
  readonly operations: ForwardedOperations;
  readonly admission: Admission;
}

const messageOperationsMax = 1000;
/** The target size of a response message. Clients usually accept at most 4 MiB. */
const messageBytesTarget = 512 * 1024;
/** A stream starts no new operations while its unsent results exceed this size. */
const unsentBytesMax = 8 * 1024 * 1024;
/**
 * The maximum number of reads that a stream starts per tick. A byte limit alone wouldn't bound memory, because the size of a value
 * is not known until the value has been loaded.
 */
const readsPerTick = 64;
/** The approximate size of a result, excluding its values. */
const resultBytes = 128;

type Call = DuplexCall<PipelineRequest, PipelineResponse>;

export class Pipeline implements DuplexListener<PipelineRequest> {
  readonly #deps: PipelineDependencies;
  readonly #options: PipelineOptions;
  readonly #call: Call;
  /** The operations of the last message. Operations from index `#nextWaiting` onward have not started. */
  #waiting: readonly Operation[] = [];
  #nextWaiting = 0;
  /** The average size of a waiting operation. */
  #waitingBytes = 0;
  readonly #ids = new RenewedSet<number>();
  #running = 0;
  #runningReads = 0;
  #readsThisTick = 0;
  #results: OperationResult[] = [];
  #unsentBytes = 0;
  #paused = false;
  #blocked = false;
  #flushing = false;
  #awaitsRoom = false;
  #halfClosed = false;
  #shutdown = false;
  #ended = false;

  constructor(dependencies: PipelineDependencies, call: Call, options: PipelineOptions) {
    this.#deps = dependencies;
    this.#call = call;
    this.#options = options;
  }

  message(request: PipelineRequest, bytes: number): void {
    const { operations } = request;
    if (operations.length === 0) return;
    if (operations.length > messageOperationsMax) {
      this.#reject(tooLarge('operations', operations.length, messageOperationsMax, 'items'));
      return;
    }
    const { batchBytesMax } = this.#options.limits;
    if (bytes > batchBytesMax) {
      this.#reject(tooLarge('operations', bytes, batchBytesMax));
      return;
    }
    // A message can still arrive after reading has paused, so append its operations to any that are still waiting.
    const left = this.#waiting.length - this.#nextWaiting;
    this.#waiting = left > 0 ? [...this.#waiting.slice(this.#nextWaiting), ...operations] : operations;
    this.#nextWaiting = 0;
    this.#waitingBytes = Math.ceil((left * this.#waitingBytes + bytes) / this.#waiting.length);
    this.#advance();
  }

  halfClosed(): void {
    this.#halfClosed = true;
    this.#endIfDone();
  }

  cancelled(): void {
    this.#ended = true;
    this.#waiting = [];
    this.#nextWaiting = 0;
    this.#dropResults();
  }

  drained(): void {
    this.#blocked = false;
    this.#flush();
  }

  shutdown(): void {
    this.#shutdown = true;
    this.#advance();
    this.#endIfDone();
  }

  /** Starts as many operations as capacity allows. Reads the next message only when no operation is waiting. */
  #advance(): void {
    // During shutdown, skip the capacity checks, because the waiting operations will only be rejected.
    while (!this.#ended && this.#nextWaiting < this.#waiting.length && (this.#shutdown || this.#hasRoom())) {
      const operation = this.#waiting[this.#nextWaiting] as Operation;
      const isRead = this.#deps.operations.isRead(operation.op);
      if (isRead && !this.#shutdown && !this.#mayRead()) break;
      const bytes = this.#waitingBytes + (isRead ? this.#deps.admission.expectedResponseBytes : 0);
      if (!this.#shutdown && !this.#deps.admission.enter(bytes)) {
        this.#awaitRoom();
        break;
      }
      this.#nextWaiting++;
      this.#start(operation, bytes, isRead);
    }
    const full = this.#nextWaiting < this.#waiting.length || !this.#hasRoom();
    if (this.#ended || full === this.#paused) return;
    this.#paused = full;
    if (full) this.#call.pause();
    else this.#call.resume();
  }

  #hasRoom(): boolean {
    const inFlight = this.#running + this.#results.length;
    if (inFlight >= this.#options.operationsMax) return false;
    // This fault injection is safe because each in-flight operation calls `#advance` when it completes.
    if (inFlight > 0 && this.#deps.env.rarePath('pipeline-of-one')) return false;
    const coming = this.#runningReads * this.#deps.admission.expectedResponseBytes;
    // If only one operation is running, ignore its expected response size, so that a large read never blocks the stream.
    return this.#unsentBytes + (this.#running > 1 ? coming : 0) < unsentBytesMax;
  }

  /** Returns whether another read may start in this tick. Excess reads wait for the next tick, when response sizes are known. */
  #mayRead(): boolean {
    if (this.#readsThisTick >= readsPerTick) return false;
    if (this.#readsThisTick++ > 0) return true;
    this.#deps.env.timers.endOfTick(() => {
      this.#readsThisTick = 0;
      this.#advance();
    });
    return true;
  }

  #awaitRoom(): void {
    if (this.#awaitsRoom) return;
    this.#awaitsRoom = true;
    this.#deps.admission.onRoom(() => {
      this.#awaitsRoom = false;
      this.#advance();
    });
  }

  #start(operation: Operation, bytes: number, isRead: boolean): void {
    const { operations, admission } = this.#deps;
    const { id } = operation;
    if (this.#shutdown) {
      this.#push(this.#rejected(operation, { kind: 'draining' }));
      return;
    }
    if (this.#ids.has(id)) {
      admission.leave(bytes);
      const problem = `operation ${id} is already in flight on this stream; use a different ID`;
      this.#push(this.#rejected(operation, invalid('id', problem).failure));
      return;
    }
    let how: Circumstances;
    try {
      how = this.#circumstances(operation);
    } catch (error) {
      admission.leave(bytes);
      this.#push(this.#rejected(operation, failureOf(error)));
      return;
    }
    this.#ids.add(id);
    this.#running++;
    if (isRead) this.#runningReads++;
    void operations.execute(operation, how).then((result) => {
      this.#running--;
      if (isRead) {
        this.#runningReads--;
        admission.answered(weightOf(result));
      }
      this.#ids.delete(id);
      // Account for the result's memory first, because `leave` may admit other requests.
      this.#push(result);
      admission.leave(bytes);
    });
  }

  #circumstances(operation: Operation): Circumstances {
    const { timeout } = operation;
    let leftMs = Number.POSITIVE_INFINITY;
    if (timeout !== undefined) {
      leftMs = microsOfDuration(timeout, 'timeout') / 1000;
      if (leftMs <= 0) throw invalid('timeout', 'must be greater than zero');
    }
    const deadlineMs = this.#deps.env.clock.monotonicMs() + workMs(leftMs, this.#options);
    return { ...fromClient(this.#call, ''), deadlineMs: Math.min(deadlineMs, this.#call.deadlineMs) };
  }

  #push(result: OperationResult): void {
    if (this.#ended) return;
    const bytes = weightOf(result);
    this.#results.push(result);
    this.#unsentBytes += bytes;
    this.#deps.admission.hold(bytes);
    if (this.#flushing) return;
    this.#flushing = true;
    this.#deps.env.timers.endOfTick(() => {
      this.#flushing = false;
      this.#flush();
    });
  }

  #flush(): void {
    let from = 0;
    let sentBytes = 0;
    const results = this.#results;
    while (!this.#ended && !this.#blocked && from < results.length) {
      let to = from;
      let bytes = 0;
      while (to < results.length && (to === from || bytes < messageBytesTarget)) {
        bytes += weightOf(results[to++] as OperationResult);
      }
      const all = from === 0 && to === results.length;
      this.#unsentBytes -= bytes;
      sentBytes += bytes;
      // Once the results are passed to `send`, the gRPC server accounts for their memory.
      this.#blocked = !this.#call.send({ results: all ? results : results.slice(from, to) });
      from = to;
    }
    if (from > 0) this.#results = from === results.length ? [] : results.slice(from);
    if (sentBytes > 0) this.#deps.admission.release(sentBytes);
    this.#advance();
    this.#endIfDone();
  }

  #endIfDone(): void {
    if (this.#ended || this.#running > 0 || this.#results.length > 0) return;
    if (this.#nextWaiting < this.#waiting.length) return;
    if (this.#halfClosed) {
      this.#ended = true;
      this.#call.end();
    } else if (this.#shutdown) {
      this.#ended = true;
      this.#call.fail(this.#rejectionOfStream({ kind: 'draining' }, false));
    }
  }

  #dropResults(): void {
    const bytes = this.#unsentBytes;
    this.#results = [];
    this.#unsentBytes = 0;
    if (bytes > 0) this.#deps.admission.release(bytes);
  }

  /** Fails the stream after a message exceeds a limit. In-flight operations continue, but their results are discarded. */
  #reject(error: unknown): void {
    this.#ended = true;
    const endsOthers = this.#running > 0 || this.#results.length > 0;
    this.#dropResults();
    this.#call.fail(this.#rejectionOfStream(failureOf(error), endsOthers));
  }

  #rejected({ id, op }: Operation, failure: Failure): OperationResult {
    const { operations } = this.#deps;
    const status = operations.rejectOperation('Pipeline', op, this.#call.isRetry, failure);
    return { id, status, result: undefined };
  }

  #rejectionOfStream(failure: Failure, endsOthers: boolean): ItemStatus {
    const { isRetry } = this.#call;
    const attempt = { kind: 'write', hasRequestId: false, isRetry, endsOthers } as const;
    return this.#deps.operations.refuse('Pipeline', attempt, failure);
  }
}

function failureOf(error: unknown): Failure {
  if (error instanceof OperationError) return error.failure;
  throw error;
}

/** Estimates the encoded size of a result. It is only used to bound memory, so it need not be exact. */
function weightOf({ status, result }: OperationResult): number {
  if (status !== undefined) return resultBytes + status.message.length + (status.detail?.context.length ?? 0);
  if (result === undefined) return resultBytes;
  const { value } = result;
  let bytes = resultBytes + value.context.length;
  if ('versions' in value) {
    for (const { body } of value.versions) {
      bytes += resultBytes;
      if (body?.$case === 'value') bytes += body.value.data.length;
      else if (body?.$case === 'merged') bytes += weightOfValue(body.value);
    }
  }
  if ('value' in value && value.value !== undefined) bytes += weightOfValue(value.value);
  return bytes;
}
