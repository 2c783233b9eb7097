/**
 * A pipeline multiplexes operations over one stream per endpoint. The operations of one event-loop iteration are sent as one
 * message.
 */

import type { Attempts } from './attempts.ts';
import { checkOptions, shapes } from './check-options.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';
import { InvalidArgument } from './error.ts';
import { alreadyClosed, errorOf, failureOfCall, noConnection, prepared } from './failure.ts';
import type { Operation, OperationResult } from './gen/kindred/v1/kv.ts';
import type { CallOptions, DeleteOptions, GetOptions, Key, PutOptions, TouchOptions } from './options.ts';
import { PipelineStream } from './pipeline-stream.ts';
import { type DispatchedOperation, PipelinedOperation } from './pipelined-operation.ts';
import { newRequestId, type Requests } from './requests.ts';
import {
  type GetResult,
  getResultOf,
  type TouchResult,
  touchResultOf,
  type WriteResult,
  writeResultOf,
} from './results.ts';
import { RetryBudget } from './retry-budget.ts';
import type { Routing } from './routing.ts';
import { Value, type ValueLike } from './value.ts';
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

/** Builds an operation's request. Throws InvalidArgument. */
type Build = () => NonNullable<Operation['op']>;

const IN_FLIGHT_DEFAULT = 1024;
/** How long to wait for nodes to end their streams. A node with no pending operations ends its stream immediately. */
const END_MS_MAX = 1000;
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
  readonly #streams = new Map<Endpoint, PipelineStream>();
  /** Operations that are sent, queued on a stream, or waiting to retry. */
  readonly #inFlight = new Set<DispatchedOperation>();
  /** Operations that are waiting because the in-flight limit has been reached, in call order. */
  readonly #waiting = new Set<DispatchedOperation>();
  /** The endpoint that receives all operations of the current event-loop iteration, so that they can be sent as one message. */
  #current: Endpoint | undefined;
  /** Cancels the streams. */
  readonly #cancelling = new AbortController();
  #slot: Deferred<void> | undefined;
  #idle: Deferred<void> | undefined;
  #isClosed = false;
  readonly #onClientClosed = (): void => void this.close();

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
    if (this.#inFlight.size < this.#inFlightMax) return Promise.resolve();
    this.#slot ??= deferred();
    return this.#slot.promise;
  }

  /** Reads a key, like `Client.get`. */
  async get(bucket: string, key: Key, options: GetOptions = {}): Promise<GetResult> {
    checkOptions(options, shapes.get, false);
    const build: Build = () => ({ $case: 'get', value: this.#requests.get(bucket, key, options) });
    return this.#submit<GetResult>(build, bucket, key, options, undefined, 0, (result) =>
      result?.$case === 'get' ? this.#seen(bucket, getResultOf(result.value)) : undefined,
    );
  }

  /** Stores a value, like `Client.put`. */
  async put(bucket: string, key: Key, content: ValueLike, options: PutOptions = {}): Promise<WriteResult> {
    checkOptions(options, shapes.put, true);
    const requestId = options.requestId ?? newRequestId();
    const build: Build = () => ({
      $case: 'put',
      value: this.#requests.put(bucket, key, content, options, requestId),
    });
    const size = prepared(true, () => sizeOf(Value.of(content)));
    return this.#submit<WriteResult>(build, bucket, key, options, requestId, size, (result) =>
      result?.$case === 'put' ? this.#seen(bucket, writeResultOf(result.value)) : undefined,
    );
  }

  /** Deletes a key, like `Client.delete`. */
  async delete(bucket: string, key: Key, options: DeleteOptions = {}): Promise<WriteResult> {
    checkOptions(options, shapes.delete, true);
    const requestId = options.requestId ?? newRequestId();
    const build: Build = () => ({
      $case: 'delete',
      value: this.#requests.delete(bucket, key, options, requestId),
    });
    return this.#submit<WriteResult>(build, bucket, key, options, requestId, 0, (result) =>
      result?.$case === 'delete' ? this.#seen(bucket, writeResultOf(result.value)) : undefined,
    );
  }

  /** Changes a key's expiration time, like `Client.touch`. */
  async touch(bucket: string, key: Key, options: TouchOptions): Promise<TouchResult> {
    checkOptions(options, shapes.touch, true);
    const requestId = options.requestId ?? newRequestId();
    const build: Build = () => ({
      $case: 'touch',
      value: this.#requests.touch(bucket, key, options, requestId),
    });
    return this.#submit<TouchResult>(build, bucket, key, options, requestId, 0, (result) =>
      result?.$case === 'touch' ? touchResultOf(result.value) : undefined,
    );
  }

  /** Waits for all operations to complete, then ends the streams. New operations fail. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#endpoints.closing.removeEventListener('abort', this.#onClientClosed);
    if (this.#inFlight.size > 0) {
      this.#idle ??= deferred();
      await this.#idle.promise;
    }
    const streams = [...this.#streams.values()];
    const ended = Promise.all(streams.map((stream) => stream.end()));
    const { signal } = this.#cancelling;
    // Limit the wait, because an unresponsive node may never end its stream.
    if (!streams.some(({ hasPending }) => hasPending)) await resolvedOrAborted(ended, signal, END_MS_MAX);
    this.#cancelling.abort();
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

  #submit<Result>(
    build: Build,
    bucket: string,
    key: Key,
    options: CallOptions,
    requestId: Uint8Array | undefined,
    valueSize: number,
    read: (result: OperationResult['result']) => Result | undefined,
  ): Promise<Result> {
    const isWrite = requestId !== undefined;
    const op = prepared(isWrite, build);
    if (this.#isClosed || this.#endpoints.isClosed) {
      const closed = alreadyClosed(this.#endpoints.isClosed ? 'the client' : 'the pipeline');
      throw errorOf(closed, { isWrite, requestId, attempts: 0, isUncertain: false });
    }
    const budget = prepared(isWrite, () => new RetryBudget(options, this.#attempts.defaults));
    const preferred = (): Endpoint | undefined => this.#routing?.preferred(bucket, key);
    const operation = new PipelinedOperation<Result>({ op, requestId, budget, preferred, read, valueSize });
    operation.onRetry = () => this.#dispatch(operation);
    operation.onRejected = (error) => {
      const { linearizable } = this.#requests;
      if (!linearizable.mayExplain(error)) return undefined;
      return linearizable.lookUp(bucket).then((isLinearizable) => (isLinearizable ? build() : undefined));
    };
    operation.onEnd = () => this.#ended(operation);
    if (this.#inFlight.size < this.#inFlightMax) this.#begin(operation);
    else this.#waiting.add(operation);
    return operation.result;
  }

  #begin(operation: DispatchedOperation): void {
    this.#inFlight.add(operation);
    this.#dispatch(operation);
  }

  #dispatch(operation: DispatchedOperation): void {
    if (operation.isDone) return;
    const { last } = operation;
    const preferred = last === undefined ? operation.preferred() : undefined;
    const endpoint = preferred ?? this.#next(last);
    if (endpoint?.isConnected === true) this.#send(operation, endpoint);
    else void this.#dispatchWhenConnected(operation, preferred);
  }

  async #dispatchWhenConnected(
    operation: DispatchedOperation,
    preferred: Endpoint | undefined,
  ): Promise<void> {
    const { signal, last } = operation;
    if (preferred !== undefined && (await this.#endpoints.connectedSoon(preferred, signal))) {
      this.#send(operation, preferred);
      return;
    }
    const found = await this.#endpoints.connected(signal, last);
    if (found === 'unreachable') {
      const failure = noConnection(await this.#endpoints.problems());
      operation.attempts += 1;
      operation.failed(failure, last);
    } else if (found !== 'given-up') {
      this.#send(operation, found);
    }
  }

  #send(operation: DispatchedOperation, endpoint: Endpoint): void {
    if (operation.isDone) return;
    operation.attempts += 1;
    try {
      this.#streamTo(endpoint).add(operation);
    } catch (error) {
      // Report the failure asynchronously to avoid deep recursion. Completing an operation starts the next one, which would fail
      // here too.
      queueMicrotask(() => operation.failed(failureOfCall(error, undefined, endpoint.address), endpoint));
    }
  }

  #next(last: Endpoint | undefined): Endpoint | undefined {
    if (this.#current?.isConnected === true && this.#current !== last) return this.#current;
    const next = this.#endpoints.next(last);
    if (this.#current === undefined && next !== undefined) {
      setImmediate(() => {
        this.#current = undefined;
      });
    }
    this.#current = next;
    return next;
  }

  /** Returns the endpoint's stream, opening it if necessary. Throws AttemptFailed if the token function throws. */
  #streamTo(endpoint: Endpoint): PipelineStream {
    const open = this.#streams.get(endpoint);
    if (open !== undefined) return open;
    const call = this.#attempts.call(this.#cancelling.signal);
    const token = call.metadata.get('authorization');
    const leave = (): void => {
      if (this.#streams.get(endpoint) === stream) this.#streams.delete(endpoint);
    };
    const { monitor } = this.#endpoints;
    const flight = monitor?.begin(endpoint, 'stream');
    const stream: PipelineStream = new PipelineStream(endpoint, call, {
      onEnd: () => {
        monitor?.end(flight);
        leave();
      },
      onTokenRejected: () => {
        if (!this.#hasOtherToken(token)) return false;
        // Later operations use a new stream. The old stream ends after its pending responses arrive.
        leave();
        void stream.end();
        return true;
      },
    });
    this.#streams.set(endpoint, stream);
    return stream;
  }

  #hasOtherToken(token: string | undefined): boolean {
    try {
      return this.#attempts.defaults.metadata()['authorization'] !== token;
    } catch {
      // The token function threw, so there is no new token.
      return false;
    }
  }

  #ended(operation: DispatchedOperation): void {
    this.#waiting.delete(operation);
    this.#inFlight.delete(operation);
    for (const next of this.#waiting) {
      if (this.#inFlight.size >= this.#inFlightMax) break;
      this.#waiting.delete(next);
      this.#begin(next);
    }
    if (this.#inFlight.size < this.#inFlightMax) {
      this.#slot?.resolve();
      this.#slot = undefined;
    }
    if (this.#inFlight.size === 0) this.#idle?.resolve();
  }
}

/**
 * Returns the approximate size of a value. Throws if the value is so large that the server would end the stream and fail all other
 * operations on it.
 */
function sizeOf(value: Value): number {
  let bytes = value.data.length + value.contentType.length;
  for (const [name, text] of Object.entries(value.metadata)) bytes += name.length + text.length;
  if (bytes > VALUE_BYTES_MAX) {
    throw new InvalidArgument(
      'value.data',
      `${bytes} bytes exceeds the pipeline's limit of ${VALUE_BYTES_MAX}`,
      'TOO_LARGE',
    );
  }
  return bytes;
}
