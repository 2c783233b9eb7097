/**
 * A pipeline multiplexes operations over one stream per endpoint. The operations of one event-loop iteration are sent as one
 * message. The client's retry loop makes every retry, so this file only limits the operations in flight and manages the streams.
 */

import type { AttemptOutcome, Attempts, FailedAttempt } from './attempts.ts';
import { checkOptions, shapes } from './check-options.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';
import { InvalidArgument, type KindredError } from './error.ts';
import {
  alreadyClosed,
  errorOf,
  type Failure,
  failureOfCall,
  notSent,
  outdatedToken,
  prepared,
} from './failure.ts';
import {
  type DeleteResponse,
  type GetResponse,
  PipelineResponse,
  type PutRequest,
  type PutResponse,
} from './gen/kindred/v1/kv.ts';
import type { CallOptions, DeleteOptions, GetOptions, Key, PutOptions, TouchOptions } from './options.ts';
import { encodeOperation, type Op, PipelineStream } from './pipeline-stream.ts';
import { isMarkedRetry, itemAsSent, type Requests, requestIdOf, withOptionsOf } from './requests.ts';
import {
  type GetResult,
  getResultOf,
  type TouchResult,
  touchResultOf,
  type WriteResult,
  withRequestedState,
  writeResultOf,
} from './results.ts';
import { RetryBudget } from './retry-budget.ts';
import type { Routing } from './routing.ts';
import type { ValueLike } from './value.ts';
import { type Deferred, deferred, resolvedOrAborted } from './waiting.ts';

/** Options for a pipeline. */
export interface PipelineOptions {
  /** The maximum number of operations in flight. Additional operations are queued. Default: 1,024. */
  readonly inFlight?: number | undefined;
}

export interface PipelineDependencies {
  readonly endpoints: Endpoints;
  readonly attempts: Attempts;
  readonly requests: Requests;
  readonly routing: Routing | undefined;
}

const IN_FLIGHT_DEFAULT = 1024;
/** How long to wait for nodes to end their streams. A node with no pending operations ends its stream immediately. */
const END_MS_MAX = 1000;
/** A stream is replaced if an operation times out after the stream has been silent for this long. */
const SILENT_MS_MIN = 1000;
/** A node accepts messages of up to 4 MiB. */
const MESSAGE_BYTES_MAX = 1024 * 1024;
/**
 * The largest value that the pipeline sends. If a value exceeds 1 MiB, the server rejects only that operation. But if a message
 * exceeds 4 MiB, the server ends the whole stream.
 */
const VALUE_BYTES_MAX = 3 * 1024 * 1024;

/**
 * Runs many operations concurrently. Each method sends its request without waiting for earlier ones, and returns a promise of the
 * result. If you don't await the results, await {@link Pipeline.ready} before each call to keep memory bounded. Close the pipeline
 * when you are done, or declare it with `await using`. Closing the client also closes its pipelines.
 */
export class Pipeline {
  readonly #endpoints: Endpoints;
  readonly #attempts: Attempts;
  readonly #requests: Requests;
  readonly #routing: Routing | undefined;
  readonly #inFlightMax: number;
  /** The stream of each endpoint that accepts operations. */
  readonly #streams = new Map<Endpoint, PipelineStream>();
  /** All streams that haven't ended, each with a promise of its end. */
  readonly #ends = new Map<PipelineStream, Promise<void>>();
  /** The number of operations that are sent, queued on a stream, or waiting to retry. */
  #inFlight = 0;
  /** Starts the operations that are waiting because the in-flight limit has been reached, in call order. */
  readonly #waiting = new Set<() => void>();
  /** The endpoint that receives all operations of the current event-loop iteration, so that they can be sent as one message. */
  #current: Endpoint | undefined;
  #slot: Deferred<void> | undefined;
  #idle: Deferred<void> | undefined;
  #isClosed = false;
  readonly #onClientClosed = (): void => {
    this.#endpoints.operationStarted();
    void this.close().finally(() => this.#endpoints.operationEnded());
  };

  /** Use `Client.pipeline`. */
  constructor(dependencies: PipelineDependencies, options: PipelineOptions = {}) {
    checkOptions(options, shapes.pipeline, false);
    this.#endpoints = dependencies.endpoints;
    this.#attempts = dependencies.attempts;
    this.#requests = dependencies.requests;
    this.#routing = dependencies.routing;
    this.#inFlightMax = options.inFlight ?? IN_FLIGHT_DEFAULT;
    if (!(Number.isInteger(this.#inFlightMax) && this.#inFlightMax > 0)) {
      throw new RangeError('inFlight must be a positive integer');
    }
    this.#endpoints.closing.addEventListener('abort', this.#onClientClosed, { once: true });
  }

  /** Resolves when the pipeline has room for another operation. */
  get ready(): Promise<void> {
    if (this.#inFlight < this.#inFlightMax) return Promise.resolve();
    this.#slot ??= deferred();
    return this.#slot.promise;
  }

  /** Reads a key, like `Client.get`. */
  async get(bucket: string, key: Key, options: GetOptions = {}): Promise<GetResult> {
    checkOptions(options, shapes.get, false);
    const build = (): Op => ({ $case: 'get', value: this.#requests.get(bucket, key, options) });
    return await this.#run(bucket, key, undefined, options, build, (response: GetResponse) =>
      this.#seen(bucket, getResultOf(response)),
    );
  }

  /** Stores a value, like `Client.put`. Buffers aren't copied, so don't change them until the put completes. */
  async put(bucket: string, key: Key, content: ValueLike, options: PutOptions = {}): Promise<WriteResult> {
    checkOptions(options, shapes.put, true);
    const requestId = requestIdOf(options);
    const build = (): Op => ({
      $case: 'put',
      value: withinLimit(this.#requests.put(bucket, key, content, options, requestId)),
    });
    return await this.#write(bucket, key, requestId, options, build);
  }

  /** Deletes a key, like `Client.delete`. */
  async delete(bucket: string, key: Key, options: DeleteOptions = {}): Promise<WriteResult> {
    checkOptions(options, shapes.delete, true);
    const requestId = requestIdOf(options);
    const build = (): Op => ({
      $case: 'delete',
      value: this.#requests.delete(bucket, key, options, requestId),
    });
    return await this.#write(bucket, key, requestId, options, build);
  }

  /** Changes a key's expiration time, like `Client.touch`. */
  async touch(bucket: string, key: Key, options: TouchOptions): Promise<TouchResult> {
    checkOptions(options, shapes.touch, true);
    const requestId = requestIdOf(options);
    const build = (): Op => ({
      $case: 'touch',
      value: this.#requests.touch(bucket, key, options, requestId),
    });
    return withRequestedState(
      await this.#run(bucket, key, requestId, options, build, touchResultOf),
      options,
    );
  }

  async #write(
    bucket: string,
    key: Key,
    requestId: Uint8Array,
    options: DeleteOptions,
    build: () => Op,
  ): Promise<WriteResult> {
    const read = (response: PutResponse | DeleteResponse): WriteResult =>
      this.#seen(bucket, writeResultOf(response));
    return withRequestedState(await this.#run(bucket, key, requestId, options, build, read), options);
  }

  /** Waits for all operations to complete, then ends the streams. New operations fail. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#endpoints.closing.removeEventListener('abort', this.#onClientClosed);
    if (this.#inFlight > 0) {
      this.#idle ??= deferred();
      await this.#idle.promise;
    }
    const streams = [...this.#ends.keys()];
    const ended = Promise.all(this.#ends.values());
    for (const stream of streams) stream.retire();
    // Limit the wait, because an unresponsive node may never end its stream.
    if (!streams.some(({ hasPending }) => hasPending))
      await resolvedOrAborted(ended, new AbortController().signal, END_MS_MAX);
    for (const stream of this.#ends.keys()) stream.cancel();
    await ended;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Passes the result's cluster map version to the routing cache, so that it can refresh a stale placement table. */
  #seen<Result extends GetResult | WriteResult>(bucket: string, result: Result): Result {
    this.#routing?.seen(bucket, result.report.topologyEpoch);
    return result;
  }

  /** Sends the operation that `build` returns, and converts its response with `read`. `requestId` is undefined for reads. */
  async #run<Result>(
    bucket: string,
    key: Key,
    requestId: Uint8Array | undefined,
    options: CallOptions,
    build: () => Op,
    read: (response: never) => Result,
  ): Promise<Result> {
    const isWrite = requestId !== undefined;
    // Check the arguments before the operation waits.
    const op = prepared(isWrite, build);
    const isResent = op.$case !== 'get' && isMarkedRetry(op.value);
    if (this.#isClosed || this.#endpoints.isClosed)
      throw unstarted(
        alreadyClosed(this.#endpoints.isClosed ? 'the client' : 'the pipeline'),
        requestId,
        isResent,
      );
    const budget = prepared(isWrite, () => new RetryBudget(options, this.#attempts.defaults));
    if (this.#inFlight < this.#inFlightMax) this.#inFlight += 1;
    else if (!(await this.#waitForSlot(budget))) {
      budget[Symbol.dispose]();
      throw unstarted(budget.failure(notSent), requestId, isResent);
    }
    try {
      const preferred = this.#routing?.preferred(bucket, key) ?? this.#currentEndpoint();
      let first: FailedAttempt | undefined;
      // Most operations never need the retry loop, and starting it for each one would cost a third more CPU time.
      if (preferred?.isUsable === true && this.#endpoints.mayCall(preferred) && !budget.isExpired) {
        const outcome = await this.#once(op, preferred, budget, read, !isWrite && budget.attempts > 1);
        if (outcome.kind === 'succeeded') return outcome.value;
        first = { endpoint: preferred, failure: outcome.failure };
      }
      // A write gets no start deadline, because backpressure can delay it for any length of time. It therefore waits for an
      // unresponsive node, whereas a read is resent.
      const retry = (request: Op, failed?: FailedAttempt): Promise<Result> =>
        this.#attempts.retry(
          { isWrite, requestId, isResent, preferred },
          budget,
          (endpoint, progress) =>
            this.#once(
              request.$case === 'get' ? request : itemAsSent(request, progress),
              endpoint,
              budget,
              read,
            ),
          failed,
        );
      // The second run follows a rejection of the client's default levels, so it builds the operation again.
      let runs = 0;
      return await this.#requests.linearizable.retried(bucket, () =>
        runs++ === 0
          ? retry(op, first)
          : retry({ ...op, value: withOptionsOf(op.value, prepared(isWrite, build).value) } as Op),
      );
    } finally {
      // A `using` declaration is measurably slower here.
      budget[Symbol.dispose]();
      this.#freeSlot();
    }
  }

  /** Resolves with false if the operation times out or is canceled before it gets a slot. */
  #waitForSlot(budget: RetryBudget): Promise<boolean> | false {
    if (budget.isExpired) return false;
    return new Promise((resolve) => {
      const leave = (): void => {
        this.#waiting.delete(leave);
        budget.onExpiry = undefined;
        resolve(!budget.isExpired);
      };
      budget.onExpiry = leave;
      this.#waiting.add(leave);
    });
  }

  #freeSlot(): void {
    const [next] = this.#waiting;
    if (next !== undefined) {
      // The next operation takes over the slot.
      next();
      return;
    }
    this.#inFlight -= 1;
    this.#slot?.resolve();
    this.#slot = undefined;
    if (this.#inFlight === 0) this.#idle?.resolve();
  }

  #currentEndpoint(): Endpoint | undefined {
    if (this.#current !== undefined) return this.#current;
    this.#current = this.#endpoints.next();
    if (this.#current !== undefined) {
      setImmediate(() => {
        this.#current = undefined;
      });
    }
    return this.#current;
  }

  /** Makes one attempt. If `isMovable` is true, the stream fails the attempt when its node is unresponsive. */
  async #once<Result>(
    op: Op,
    endpoint: Endpoint,
    budget: RetryBudget,
    read: (response: never) => Result,
    isMovable = false,
  ): Promise<AttemptOutcome<Result>> {
    try {
      const stream = this.#streams.get(endpoint) ?? this.#open(endpoint);
      const outcome = await stream.add(op.$case, () => encodeOperation(op, budget.trace), budget, isMovable);
      if (outcome.kind === 'failed' && outcome.failure.code === 'DEADLINE_EXCEEDED')
        this.#retireIfSilent(endpoint, stream);
      // A frozen node would never end a retired stream.
      if (stream.isRetired && stream.waiting === 0 && stream.hasPending) stream.cancel();
      if (outcome.kind === 'succeeded') return { kind: 'succeeded', value: read(outcome.value as never) };
      if (outcome.kind !== 'unauthenticated' || !this.#hasOtherToken(stream.authorization))
        return { kind: 'failed', failure: outcome.failure };
      // Later operations use a new stream. The old stream ends after its pending responses arrive.
      this.#forget(endpoint, stream);
      stream.retire();
      return { kind: 'failed', failure: outdatedToken(endpoint.address) };
    } catch (error) {
      return { kind: 'failed', failure: failureOfCall(error, undefined, endpoint.address) };
    }
  }

  /** Opens a stream on one of the endpoint's stream connections. Throws if there is no usable token. */
  #open(endpoint: Endpoint): PipelineStream {
    const { authorization } = this.#attempts.metadata();
    const { channel, release } = endpoint.streams.reserve();
    const { monitor } = this.#endpoints;
    let stream: PipelineStream;
    const flight = monitor?.begin(endpoint, 'stream', () => stream.abandonMovable());
    const ended = deferred();
    const end = (): void => {
      release();
      monitor?.end(flight);
      ended.resolve();
    };
    try {
      stream = new PipelineStream({
        address: endpoint.address,
        channel,
        authorization,
        messageBytesMax: MESSAGE_BYTES_MAX,
        decode: (bytes) => {
          endpoint.health.progressMs = performance.now();
          return PipelineResponse.decode(bytes);
        },
        onEnd: () => {
          this.#forget(endpoint, stream);
          this.#ends.delete(stream);
          end();
        },
      });
      this.#streams.set(endpoint, stream);
      this.#ends.set(stream, ended.promise);
      return stream;
    } catch (error) {
      end();
      throw error;
    }
  }

  /** A proxy keeps a frozen node's stream open, but may send a new stream to another node. */
  #retireIfSilent(endpoint: Endpoint, stream: PipelineStream): void {
    if (performance.now() - stream.respondedMs < SILENT_MS_MIN) return;
    this.#forget(endpoint, stream);
    stream.retire();
  }

  #forget(endpoint: Endpoint, stream: PipelineStream): void {
    if (this.#streams.get(endpoint) === stream) this.#streams.delete(endpoint);
  }

  #hasOtherToken(token: string | undefined): boolean {
    try {
      return this.#attempts.metadata()['authorization'] !== token;
    } catch {
      // The token function threw, so there is no new token.
      return false;
    }
  }
}

/** Builds the error for an operation that made no attempt. */
function unstarted(failure: Failure, requestId: Uint8Array | undefined, isResent: boolean): KindredError {
  const isWrite = requestId !== undefined;
  return errorOf(failure, { isWrite, requestId, attempts: 0, isUncertain: false, isResent });
}

/** Throws InvalidArgument if a value is so large that the server would end the stream and fail all other operations on it. */
function withinLimit(request: PutRequest): PutRequest {
  const { value } = request;
  if (value === undefined) return request;
  let bytes = value.data.length + value.contentType.length;
  for (const [name, text] of Object.entries(value.metadata)) bytes += name.length + text.length;
  if (bytes > VALUE_BYTES_MAX) {
    throw new InvalidArgument(
      'value.data',
      `${bytes} bytes exceeds the pipeline's limit of ${VALUE_BYTES_MAX}`,
      'TOO_LARGE',
    );
  }
  return request;
}
