/**
 * One short-lived Pipeline stream that carries batched calls on an endpoint's main connection. Unlike the stream of an explicit
 * pipeline, it doesn't retry its calls, and it uses grpc-js directly so that each request is encoded only once.
 */

import { BinaryWriter } from '@bufbuild/protobuf/wire';
import {
  type ClientDuplexStream,
  type Client as GrpcClient,
  Metadata as GrpcMetadata,
  type StatusObject,
} from '@grpc/grpc-js';
import { ClientError, Metadata, Status } from 'nice-grpc';
import {
  DETAILS_TRAILER,
  type Failure,
  failureOfCall,
  failureOfItem,
  outcomeOf,
  streamEnded,
} from './failure.ts';
import { Duration } from './gen/google/protobuf/duration.ts';
import { type Operation, OperationResult, PipelineResponse } from './gen/kindred/v1/kv.ts';
import { wireDuration } from './options.ts';
import { MalformedResponse } from './results.ts';
import type { RetryBudget } from './retry-budget.ts';

export type Op = NonNullable<Operation['op']>;

/** The result of a batched attempt. It is undefined if the call wasn't executed, and must be sent as a unary RPC. */
export type BatchedOutcome =
  | { readonly kind: 'succeeded'; readonly value: NonNullable<OperationResult['result']>['value'] }
  | { readonly kind: 'failed'; readonly failure: Failure }
  | undefined;

/** The part of a batcher that its streams use. */
export interface StreamOwner {
  readonly address: string;
  readonly grpc: GrpcClient;
  readonly isClosed: boolean;
  /** Called when calls leave the stream. */
  onCompleted(calls: number): void;
  onResponse(): void;
  onLargeResult(kind: Op['$case']): void;
  onEnd(stream: BatcherStream, isHealthy: boolean): void;
  /** Called when a result is malformed. */
  onFailure(): void;
}

interface Call {
  readonly kind: Op['$case'];
  /** The Operation message, without an ID or a timeout. */
  readonly encoded: Uint8Array;
  readonly budget: RetryBudget;
  /** Undefined once the caller has an outcome. */
  resolve: ((outcome: BatchedOutcome) => void) | undefined;
  isSent: boolean;
}

const SERVICE = '/kindred.v1.KeyValueService/';
/** A stream accepts calls only briefly, so it never reaches a proxy's idle timeout or a node's maximum connection age. */
const LIFETIME_MS = 1000;
/** An open stream keeps the process alive, so it stops accepting calls after this long without one. */
const IDLE_MS = 100;
/** How long to wait for an endpoint to end a stream that has no calls. */
const END_MS_MAX = 10_000;
/** By default, nginx rejects a stream after 1 MB. */
const STREAM_BYTES_MAX = 512 * 1024;
const MESSAGE_BYTES_MAX = 32 * 1024;
/** An upper bound on the bytes of a call's ID, timeout and framing. */
const OVERHEAD_BYTES = 40;
/** Larger results would delay the results behind them. */
const RESULT_BYTES_MAX = 64 * 1024;
/** A decoded value keeps its whole message in memory, so values are copied out of larger messages. */
const SHARED_BYTES_MAX = 8 * 1024;
/** The protobuf tags of `PipelineRequest.operations`, `Operation.id` and `Operation.timeout`. */
const tags = { operation: 10, id: 8, timeout: 42 } as const;

// Keep the real function, so that the fake timers in an application's tests can't hold back calls.
const { setImmediate } = globalThis;

export class BatcherStream {
  readonly authorization: string | undefined;
  readonly #owner: StreamOwner;
  readonly #call: ClientDuplexStream<Buffer, PipelineResponse>;
  readonly #timer: NodeJS.Timeout;
  readonly #writer = new BinaryWriter();
  readonly #openedMs = performance.now();
  #addedMs = this.#openedMs;
  #queue: Call[] = [];
  readonly #sent = new Map<number, Call>();
  /** The number of calls whose callers are still waiting. */
  #waiting = 0;
  #lastId = 0;
  #bytes = 0;
  #isRetired = false;
  #isAbandoned = false;
  #hasHeaders = false;

  private constructor(owner: StreamOwner, authorization: string | undefined) {
    this.#owner = owner;
    this.authorization = authorization;
    const metadata = new GrpcMetadata();
    if (authorization !== undefined) metadata.set('authorization', authorization);
    this.#call = owner.grpc.makeBidiStreamRequest(
      `${SERVICE}Pipeline`,
      (message: Buffer) => message,
      (bytes) => this.#decode(bytes),
      metadata,
    );
    this.#call.on('metadata', () => {
      this.#hasHeaders = true;
    });
    this.#call.on('data', (response: PipelineResponse) => this.#receive(response));
    // The status event reports the same error.
    this.#call.on('error', () => undefined);
    this.#call.on('status', (status) => this.#end(status));
    this.#timer = setInterval(() => this.#check(), IDLE_MS).unref();
  }

  /** Returns undefined if gRPC rejects the call, for example because the token is malformed. The unary RPC reports the error. */
  static open(owner: StreamOwner, authorization: string | undefined): BatcherStream | undefined {
    try {
      return new BatcherStream(owner, authorization);
    } catch {
      return undefined;
    }
  }

  /** True if no call was ever added. */
  get isEmpty(): boolean {
    return this.#bytes === 0;
  }

  /** Reports whether the stream accepts another call, and retires it if it doesn't. */
  accepts(nowMs: number): boolean {
    const isOld = nowMs - this.#openedMs >= LIFETIME_MS || nowMs - this.#addedMs >= IDLE_MS;
    if (isOld || this.#bytes >= STREAM_BYTES_MAX) this.retire();
    return !this.#isRetired;
  }

  /** Queues a call. All calls from the same event-loop iteration are sent together. */
  add(kind: Op['$case'], encoded: Uint8Array, budget: RetryBudget, nowMs: number): Promise<BatchedOutcome> {
    this.#addedMs = nowMs;
    this.#bytes += encoded.length + OVERHEAD_BYTES;
    this.#waiting += 1;
    return new Promise((resolve) => {
      const call: Call = { kind, encoded, budget, resolve, isSent: false };
      budget.onExpiry = () =>
        this.#fail(call, budget.failure({ isSent: call.isSent, endpoint: this.#owner.address }));
      if (this.#queue.push(call) === 1) setImmediate(() => this.#flush());
    });
  }

  /** Sends the queued calls and half-closes the stream. The node ends the stream after the last result. */
  retire(): void {
    if (this.#isRetired) return;
    this.#isRetired = true;
    this.#flush();
    this.#call.end();
  }

  /** Cancels a retired stream that no caller is waiting for, so that the node doesn't start the calls that were abandoned. */
  #check(): void {
    const nowMs = performance.now();
    if (this.accepts(nowMs) || this.#waiting > 0) return;
    this.#isAbandoned ||= this.#sent.size > 0 || this.#owner.isClosed;
    if (this.#isAbandoned || nowMs - this.#openedMs >= END_MS_MAX) this.#call.cancel();
  }

  #flush(): void {
    const writer = this.#writer;
    let bytes = 0;
    for (const call of this.#queue.splice(0)) {
      if (call.resolve === undefined) {
        this.#owner.onCompleted(1);
        continue;
      }
      this.#sent.set(++this.#lastId, call);
      call.isSent = true;
      writer.uint32(tags.operation).fork().uint32(tags.id).uint32(this.#lastId).raw(call.encoded);
      const timeout = wireDuration('timeout', Math.max(1, call.budget.remainingMs));
      Duration.encode(timeout, writer.uint32(tags.timeout).fork()).join().join();
      bytes += call.encoded.length + OVERHEAD_BYTES;
      if (bytes < MESSAGE_BYTES_MAX) continue;
      this.#write();
      bytes = 0;
    }
    if (bytes > 0) this.#write();
  }

  #write(): void {
    const { buffer, byteOffset, length } = this.#writer.finish();
    this.#call.write(Buffer.from(buffer, byteOffset, length));
  }

  #decode(bytes: Buffer): PipelineResponse {
    const response = PipelineResponse.decode(bytes);
    if (bytes.length <= SHARED_BYTES_MAX) return response;
    for (const one of response.results) {
      const { result } = one;
      if (result === undefined) continue;
      if (bytes.length > RESULT_BYTES_MAX && OperationResult.encode(one).finish().length > RESULT_BYTES_MAX)
        this.#owner.onLargeResult(result.$case);
      if (result.$case !== 'get') continue;
      for (const { body } of result.value.versions)
        if (body?.$case === 'value') body.value.data = new Uint8Array(body.value.data);
    }
    return response;
  }

  #receive({ results }: PipelineResponse): void {
    const { address } = this.#owner;
    this.#owner.onResponse();
    for (const { id, status, result } of results) {
      const call = this.#sent.get(id);
      if (call === undefined) continue;
      this.#sent.delete(id);
      this.#owner.onCompleted(1);
      if (status?.code === Status.UNAUTHENTICATED) {
        // The token that opened the stream may have expired, so let the call present its own.
        this.#settle(call, undefined);
      } else if (status !== undefined) {
        const path = SERVICE + call.kind.charAt(0).toUpperCase() + call.kind.slice(1);
        const cause = new ClientError(path, status.code, status.message);
        this.#fail(call, { ...failureOfItem(status, address), cause });
      } else if (result?.$case === call.kind) {
        this.#settle(call, { kind: 'succeeded', value: result.value });
      } else {
        const error = new MalformedResponse(
          `unexpected ${result?.$case} result for a ${call.kind} operation`,
        );
        this.#owner.onFailure();
        this.#fail(call, failureOfCall(error, undefined, address));
      }
    }
  }

  /** Completes the calls that have no result. */
  #end({ code, details, metadata }: StatusObject): void {
    // Reading emits the responses that are still buffered.
    while (this.#call.read() !== null);
    clearInterval(this.#timer);
    const isHealthy = this.#isAbandoned || (code === Status.OK && this.#isRetired && this.#sent.size === 0);
    this.#isRetired = true;
    this.#owner.onEnd(this, isHealthy);
    this.#owner.onCompleted(this.#queue.length + this.#sent.size);
    for (const call of this.#queue.splice(0)) this.#settle(call, undefined);
    if (this.#sent.size === 0) return;

    const { address } = this.#owner;
    const cause = new ClientError(`${SERVICE}Pipeline`, code as number, details);
    const trailer = new Metadata({ [DETAILS_TRAILER]: metadata.get(DETAILS_TRAILER) });
    // grpc-js discards undelivered responses when an error status arrives. A call without a result may therefore have been applied
    // whatever the status says, unless the node rejected the stream before it sent any response.
    const isRejected =
      !this.#hasHeaders && outcomeOf(failureOfCall(cause, trailer, address)) === 'NOT_APPLIED';
    // The stream's status may be about another call, so report it as a broken connection, which is retried.
    const failure = {
      ...streamEnded(address),
      message: `the stream that carried the call ended: ${details}`,
      cause,
    };
    for (const call of this.#sent.values())
      this.#settle(call, isRejected ? undefined : { kind: 'failed', failure });
    this.#sent.clear();
  }

  #fail(call: Call, failure: Failure): void {
    this.#settle(call, { kind: 'failed', failure });
  }

  #settle(call: Call, outcome: BatchedOutcome): void {
    if (call.resolve === undefined) return;
    call.resolve(outcome);
    call.resolve = undefined;
    call.budget.onExpiry = undefined;
    this.#waiting -= 1;
  }
}
