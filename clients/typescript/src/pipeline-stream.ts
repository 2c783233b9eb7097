/** A pipeline's stream to a single endpoint. */

import type { StubCall } from './attempts.ts';
import type { Endpoint } from './endpoints.ts';
import { type Failure, failureOfCall, outdatedToken, streamEnded, withUnknownOutcome } from './failure.ts';
import type { Operation, OperationResult, PipelineRequest } from './gen/kindred/v1/kv.ts';
import { wireDuration } from './options.ts';
import type { TraceHeaders } from './trace-context.ts';
import { deferred } from './waiting.ts';

/** The part of an operation that the stream uses. */
export interface StreamOperation {
  readonly op: NonNullable<Operation['op']>;
  /** The approximate encoded size in bytes. */
  readonly size: number;
  /** True once the operation has completed or was abandoned. */
  readonly isDone: boolean;
  readonly remainingMs: number;
  readonly trace?: TraceHeaders | undefined;
  /** Called when the operation is written to the stream. From then on, a node may have received it. */
  sent(): void;
  received(result: OperationResult, endpoint: Endpoint): void;
  failed(failure: Failure, endpoint: Endpoint): void;
}

/** Callbacks from a stream to its pipeline. */
export interface StreamEvents {
  /** Called when the stream has ended, before its pending operations fail. */
  readonly onEnd: () => void;
  /** Called when the server rejects the stream's token. Returns true if the caller has a different token for a new stream. */
  readonly onTokenRejected: () => boolean;
}

const UNAUTHENTICATED = 16;

/** The limits that the client applies to one message. The server accepts up to 1,000 operations and 4 MiB. */
const OPERATIONS_MAX = 1000;
const BYTES_MAX = 1024 * 1024;

export class PipelineStream {
  readonly #endpoint: Endpoint;
  #queue: StreamOperation[] = [];
  readonly #sent = new Map<number, StreamOperation>();
  readonly #ended: Promise<void>;
  #lastId = 0;
  #wake = deferred();
  #isWakePlanned = false;
  #isEnding = false;

  /** Opens the stream. */
  constructor(endpoint: Endpoint, call: StubCall, events: StreamEvents) {
    this.#endpoint = endpoint;
    this.#ended = this.#run(call, events);
  }

  /** Queues an operation. All operations from the same event-loop iteration are sent together. */
  add(operation: StreamOperation): void {
    this.#queue.push(operation);
    if (this.#isWakePlanned) return;
    this.#isWakePlanned = true;
    setImmediate(() => {
      this.#isWakePlanned = false;
      this.#wakeWriter();
    });
  }

  /** True if any sent operation has no response, including operations that were abandoned. */
  get hasPending(): boolean {
    return this.#sent.size > 0;
  }

  /** Ends the stream after sending the queued operations. Resolves when the server has ended it too. */
  async end(): Promise<void> {
    this.#isEnding = true;
    this.#wakeWriter();
    await this.#ended;
  }

  async #run(call: StubCall, { onEnd, onTokenRejected }: StreamEvents): Promise<void> {
    let failure: Failure;
    let hasHeaders = false;
    const onHeader = (): void => {
      hasHeaders = true;
    };
    const { stubs, release } = this.#endpoint.streams.reserve();
    try {
      for await (const { results } of stubs.keyValue.pipeline(this.#messages(), { ...call, onHeader })) {
        for (const result of results) {
          const operation = this.#sent.get(result.id);
          this.#sent.delete(result.id);
          if (result.status?.code === UNAUTHENTICATED && onTokenRejected())
            operation?.failed(outdatedToken(this.#endpoint.address), this.#endpoint);
          else operation?.received(result, this.#endpoint);
        }
      }
      failure = streamEnded(this.#endpoint.address);
    } catch (error) {
      failure = failureOfCall(error, call.trailer, this.#endpoint.address);
    }
    release();
    this.#isEnding = true;
    this.#wakeWriter();
    onEnd();
    // grpc-js discards undelivered responses when an error status arrives. An operation without a result may therefore have been
    // applied whatever the status says, unless the node rejected the stream before it sent any response.
    const sent = hasHeaders ? withUnknownOutcome(failure) : failure;
    for (const operation of this.#sent.values()) operation.failed(sent, this.#endpoint);
    const unsent: Failure = { ...failure, detail: undefined, isUnsent: true };
    for (const operation of this.#queue.splice(0)) operation.failed(unsent, this.#endpoint);
  }

  /** Yields the request messages. Operations that are added while a message is being written go into the next message. */
  async *#messages(): AsyncGenerator<PipelineRequest, void, undefined> {
    for (;;) {
      const operations = this.#take();
      if (operations.length > 0) yield { operations };
      else if (this.#isEnding) return;
      else await this.#wake.promise;
    }
  }

  /** Dequeues as many operations as fit in one message. */
  #take(): Operation[] {
    const operations: Operation[] = [];
    let bytes = 0;
    let taken = 0;
    for (const operation of this.#queue) {
      if (
        operations.length > 0 &&
        (operations.length === OPERATIONS_MAX || bytes + operation.size > BYTES_MAX)
      )
        break;
      taken += 1;
      if (operation.isDone) continue;
      this.#lastId += 1;
      this.#sent.set(this.#lastId, operation);
      operation.sent();
      bytes += operation.size;
      const timeout = wireDuration('timeout', Math.max(1, operation.remainingMs));
      operations.push({ id: this.#lastId, op: operation.op, timeout, ...operation.trace });
    }
    this.#queue = taken === this.#queue.length ? [] : this.#queue.slice(taken);
    return operations;
  }

  #wakeWriter(): void {
    this.#wake.resolve();
    this.#wake = deferred();
  }
}
