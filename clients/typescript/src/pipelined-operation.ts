import { backoffMs } from './backoff.ts';
import type { Endpoint } from './endpoints.ts';
import type { KindredError } from './error.ts';
import {
  errorOf,
  type Failure,
  failureOfCall,
  failureOfItem,
  isRetryable,
  outcomeOf,
  retryAfterMs,
} from './failure.ts';
import type { Operation, OperationResult } from './gen/kindred/v1/kv.ts';
import type { StreamOperation } from './pipeline-stream.ts';
import { itemAsSent } from './requests.ts';
import { MalformedResponse } from './results.ts';
import type { RetryBudget } from './retry-budget.ts';
import type { TraceHeaders } from './trace-context.ts';
import { deferred } from './waiting.ts';

/** The part of an operation that the pipeline uses. */
export interface DispatchedOperation extends StreamOperation {
  /** The number of attempts, including those that failed before sending. */
  attempts: number;
  /** The endpoint of the last failed attempt. */
  readonly last: Endpoint | undefined;
  /** Returns the endpoint to try first, if it is reachable. */
  readonly preferred: () => Endpoint | undefined;
  /** Aborted when the operation times out or is canceled. */
  readonly signal: AbortSignal;
  failed(failure: Failure, endpoint: Endpoint | undefined): void;
}

export interface OperationFields<Result> {
  readonly op: NonNullable<Operation['op']>;
  /** Undefined for reads. */
  readonly requestId: Uint8Array | undefined;
  readonly budget: RetryBudget;
  /** Returns the endpoint to try first, if it is reachable. */
  readonly preferred: () => Endpoint | undefined;
  /** Converts the response. Returns undefined if the response is for a different kind of operation. */
  readonly read: (result: OperationResult['result']) => Result | undefined;
  /** The size of the value in bytes. */
  readonly valueSize: number;
}

/**
 * A generous estimate of the bytes that an operation needs in addition to its key and value, for IDs, lengths, options and a
 * context.
 */
const OVERHEAD_BYTES = 512;

/** One operation in a pipeline, including its retries. */
export class PipelinedOperation<Result> implements DispatchedOperation {
  op: NonNullable<Operation['op']>;
  readonly size: number;
  readonly preferred: () => Endpoint | undefined;
  attempts = 0;
  last: Endpoint | undefined;
  isDone = false;
  /** Called when the backoff has elapsed. */
  onRetry: () => void = () => undefined;
  /** Called when the operation has succeeded or failed. */
  onEnd: () => void = () => undefined;
  /** Called once if a node rejects the operation. It can provide a request without the client's default levels to send instead. */
  onRejected: ((error: KindredError) => Promise<Operation['op']> | undefined) | undefined;
  readonly #requestId: Uint8Array | undefined;
  readonly #budget: RetryBudget;
  readonly #read: (result: OperationResult['result']) => Result | undefined;
  readonly #result = deferred<Result>();
  #isUncertain = false;
  /** True if the current attempt may have reached a node. */
  #isSent = false;
  #retryTimer: NodeJS.Timeout | undefined;

  constructor(fields: OperationFields<Result>) {
    this.op = fields.op;
    this.#requestId = fields.requestId;
    this.#budget = fields.budget;
    this.preferred = fields.preferred;
    this.#read = fields.read;
    const { key } = fields.op.value;
    this.size = OVERHEAD_BYTES + (key?.key.length ?? 0) + (key?.groupKey?.length ?? 0) + fields.valueSize;
    const giveUp = (): void =>
      this.#fail(this.#budget.failure({ isSent: this.#isSent, endpoint: undefined }));
    if (this.signal.aborted) queueMicrotask(giveUp);
    else this.signal.addEventListener('abort', giveUp, { once: true });
  }

  get result(): Promise<Result> {
    return this.#result.promise;
  }

  get signal(): AbortSignal {
    return this.#budget.signal;
  }

  get remainingMs(): number {
    return this.#budget.remainingMs;
  }

  get trace(): TraceHeaders | undefined {
    return this.#budget.trace;
  }

  sent(): void {
    this.#isSent = true;
  }

  received(result: OperationResult, endpoint: Endpoint): void {
    if (this.isDone) return;
    if (result.status !== undefined) {
      const failure = failureOfItem(result.status, endpoint.address);
      const replacement =
        failure.code === 'INVALID_ARGUMENT' ? this.onRejected?.(this.#error(failure)) : undefined;
      if (replacement === undefined) this.failed(failure, endpoint);
      else
        replacement.then(
          (op) => this.#replace(op, failure),
          () => this.#fail(failure),
        );
      return;
    }
    try {
      const value = this.#read(result.result);
      if (value === undefined)
        throw new MalformedResponse(
          `unexpected ${result.result?.$case} result for a ${this.op.$case} operation`,
        );
      this.#result.resolve(value);
      this.#end();
    } catch (error) {
      this.#fail(failureOfCall(error, undefined, endpoint.address));
    }
  }

  failed(failure: Failure, endpoint: Endpoint | undefined): void {
    if (this.isDone) return;
    const waitMs = backoffMs(this.attempts, Math.random(), retryAfterMs(failure));
    if (this.attempts >= this.#budget.attempts || !isRetryable(failure) || waitMs >= this.remainingMs) {
      this.#fail(failure);
      return;
    }
    this.#isUncertain ||= outcomeOf(failure) === 'UNKNOWN';
    if (this.op.$case !== 'get') this.op = itemAsSent(this.op, { isUncertain: this.#isUncertain });
    this.#isSent = false;
    this.last = endpoint;
    this.#retryTimer = setTimeout(this.onRetry, waitMs);
  }

  #replace(op: Operation['op'], failure: Failure): void {
    this.onRejected = undefined;
    if (op === undefined) {
      this.#fail(failure);
      return;
    }
    this.op = op;
    this.#isSent = false;
    this.onRetry();
  }

  #fail(failure: Failure): void {
    if (this.isDone) return;
    this.#result.reject(this.#error(failure));
    this.#end();
  }

  #error(failure: Failure): KindredError {
    return errorOf(failure, {
      isWrite: this.#requestId !== undefined,
      requestId: this.#requestId,
      attempts: this.attempts,
      isUncertain: this.#isUncertain,
    });
  }

  #end(): void {
    this.isDone = true;
    clearTimeout(this.#retryTimer);
    this.#budget[Symbol.dispose]();
    this.onEnd();
  }
}
