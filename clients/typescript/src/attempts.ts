/** Runs an operation. If it is safe to do so, retries it on other endpoints, within the caller's timeout and attempt limit. */

import { ClientError, Metadata } from 'nice-grpc';
import { backoffMs } from './backoff.ts';
import { CALLS_MIN } from './batcher.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';
import { AttemptHistory } from './failover.ts';
import {
  AttemptFailed,
  errorOf,
  type Failure,
  failureOfCall,
  isRetryable,
  noConnection,
  noToken,
  notSent,
  outcomeOf,
  prepared,
  retryAfterMs,
} from './failure.ts';
import { ErrorReason } from './gen/kindred/v1/types.ts';
import type { Flight } from './monitor.ts';
import type { CallOptions } from './options.ts';
import type { Op } from './pipeline-stream.ts';
import { type RegionOptions, Regions } from './regions.ts';
import { type BudgetDefaults, RetryBudget } from './retry-budget.ts';
import { type KeyWrite, StartDeadline } from './start-deadline.ts';
import { pause } from './waiting.ts';

/** A busy client sends this many consecutive calls to one endpoint. Spreading a burst over all endpoints would shrink every batch. */
const RUN_CALLS = 128;

/** The options of one stub call, and the trailer that the server sent. */
export class StubCall {
  readonly metadata: Metadata;
  readonly signal: AbortSignal;
  trailer: Metadata | undefined;

  /** Without `timeoutMs`, the call has no deadline. */
  constructor(metadata: Readonly<Record<string, string>>, signal: AbortSignal, timeoutMs?: number) {
    this.metadata = new Metadata(metadata);
    // nice-grpc doesn't set a deadline, so set the header here. The server gives up slightly before the timeout expires, and
    // reports what it knows about the outcome.
    if (timeoutMs !== undefined) this.metadata.set('grpc-timeout', `${Math.max(1, Math.ceil(timeoutMs))}m`);
    this.signal = signal;
  }

  readonly onTrailer = (trailer: Metadata): void => {
    this.trailer = trailer;
  };
}

/** What the retry loop knows about an operation, whatever transport its attempts use. */
export interface RetryRules {
  readonly isWrite: boolean;
  /** Undefined for reads. */
  readonly requestId?: Uint8Array | undefined;
  /** True for a CRDT update. If an attempt may have been applied, the retries stay in that attempt's region. */
  readonly staysInRegion?: boolean;
  /** The request of a write to one key. Each attempt sets its start deadline in the request's options. */
  readonly keyWrite?: KeyWrite | undefined;
  /** True for a write that is safe to resend while an earlier attempt is in flight. */
  readonly isIdempotent?: boolean;
  /** The endpoint that `send` always calls. The operation fails if that endpoint is unresponsive. */
  readonly only?: Endpoint | undefined;
  /** The endpoint to try first, if it is reachable. */
  readonly preferred?: Endpoint | undefined;
  /**
   * Reports whether part of the operation may have been applied, even if the last attempt applied nothing. Only operations with
   * several parts, such as batches, provide this function.
   */
  readonly isUncertain?: () => boolean;
  /** Present if the first attempt may be batched. */
  readonly batchable?: object | undefined;
}

/** An operation that sends each attempt as an RPC. */
export interface Operation<Result> extends RetryRules {
  /** Lets the first attempt share a stream with other calls. `read` converts the response to `op`. */
  readonly batchable?: { op(): Op; read(response: unknown, progress: Progress): Result } | undefined;
  /** Makes one attempt. */
  send(endpoint: Endpoint, call: StubCall, progress: Progress): Promise<Result>;
}

export type AttemptOutcome<Result> = { readonly kind: 'succeeded'; readonly value: Result } | Failed;

export interface FailedAttempt {
  /** Undefined if the client found no endpoint to send the attempt to. */
  readonly endpoint: Endpoint | undefined;
  readonly failure: Failure;
}

/** The retry state of an operation. */
export interface Progress {
  /** The attempt number, starting at 1. */
  readonly attempt: number;
  /** True if an earlier attempt may have been applied. */
  readonly isUncertain: boolean;
}

/** The defaults for calls that don't override them. */
export interface AttemptDefaults extends BudgetDefaults {
  /** Returns the metadata to send with every call. */
  readonly metadata: () => Readonly<Record<string, string>>;
}

/** Retries operations until they succeed or can't be retried. */
export class Attempts {
  readonly #endpoints: Endpoints;
  readonly #defaults: AttemptDefaults;
  readonly #regions: Regions;
  /** The number of first attempts in flight that could be batched, over all endpoints. */
  #batchableInFlight = 0;
  #callsInRuns = 0;

  constructor(endpoints: Endpoints, defaults: AttemptDefaults, regions: RegionOptions = {}) {
    this.#regions = new Regions(endpoints, this, regions);
    this.#endpoints = endpoints;
    this.#defaults = defaults;
  }

  /** Runs an operation and returns its result. Throws KindredError. */
  async run<Result>(operation: Operation<Result>, options: CallOptions): Promise<Result> {
    using budget = prepared(operation.isWrite, () => new RetryBudget(options, this.#defaults));
    return await this.retry(operation, budget, (endpoint, progress) =>
      this.#once(operation, endpoint, budget, progress),
    );
  }

  /**
   * Like `run`, for a caller that has its own budget and transport. `once` makes one attempt, and must not reject. If the caller has
   * made the first attempt itself, it passes the failure as `first`.
   */
  async retry<Result>(
    operation: RetryRules,
    budget: RetryBudget,
    once: (endpoint: Endpoint, progress: Progress) => Promise<AttemptOutcome<Result>>,
    first?: FailedAttempt,
  ): Promise<Result> {
    const history = new AttemptHistory<Endpoint>();
    if (first !== undefined) await backOff(operation, budget, history, first);
    const { monitor } = this.#endpoints;
    const deadline = monitor && operation.keyWrite && new StartDeadline(monitor.clock);
    for (;;) {
      const { last, origin } = history;
      const attempt = history.failures + 1;
      const progress = { attempt, isUncertain: history.isUncertain };
      // Count the attempt before the first await, so that the rest of a synchronous burst sees it. No await can throw.
      const batchable = attempt === 1 && operation.batchable !== undefined ? 1 : 0;
      this.#batchableInFlight += batchable;
      let chosen = await this.#endpoint(operation, budget, last);
      while (
        operation.isWrite &&
        chosen.kind === 'endpoint' &&
        monitor?.isUnchecked(chosen.endpoint) === true &&
        ((await monitor.rejects(chosen.endpoint, budget.remainingMs / 2, budget.signal)) ||
          budget.isExpired ||
          !chosen.endpoint.isConnected)
      )
        chosen = await this.#endpoint(operation, budget, last);
      if (origin !== undefined && operation.staysInRegion === true && chosen.kind === 'endpoint')
        chosen = {
          kind: 'endpoint',
          endpoint: await this.#regions.near(origin, chosen.endpoint, budget.signal),
        };
      const flight = this.#begin(operation, chosen, budget, attempt, deadline);
      const result: AttemptOutcome<Result> =
        chosen.kind === 'failed' ? chosen : await once(chosen.endpoint, progress);
      this.#endpoints.monitor?.end(flight, result.kind === 'succeeded');
      this.#batchableInFlight -= batchable;
      if (result.kind === 'succeeded') return result.value;

      const failure: Failure = result.failure;
      deadline?.failed(
        failure.detail?.reason === ErrorReason.ERROR_REASON_LATE_WRITE,
        outcomeOf(failure) === 'UNKNOWN',
      );
      const endpoint = chosen.kind === 'endpoint' ? chosen.endpoint : undefined;
      await backOff(operation, budget, history, { endpoint, failure });
    }
  }

  /** Returns the round-robin position for a batchable call that is about to start, or undefined if the client isn't busy. */
  nextRunPosition(): number | undefined {
    return this.#batchableInFlight + 1 < CALLS_MIN ? undefined : Math.floor(this.#callsInRuns++ / RUN_CALLS);
  }

  get defaults(): AttemptDefaults {
    return this.#defaults;
  }

  /**
   * Creates a call that ends when `signal` is aborted or `timeoutMs` elapses. Throws AttemptFailed if the token function throws.
   */
  call(signal: AbortSignal, timeoutMs?: number): StubCall {
    return new StubCall(this.metadata(), signal, timeoutMs);
  }

  /** Like `call`, for a stream that belongs to the caller's current trace. */
  tracedCall(signal: AbortSignal): StubCall {
    return new StubCall({ ...this.metadata(), ...this.#defaults.trace?.() }, signal);
  }

  /** Returns the metadata to send with a call. Throws AttemptFailed if the token function throws. */
  metadata(): Readonly<Record<string, string>> {
    try {
      return this.#defaults.metadata();
    } catch (error) {
      throw new AttemptFailed(noToken(error));
    }
  }

  async #endpoint(operation: RetryRules, budget: RetryBudget, last: Endpoint | undefined): Promise<Chosen> {
    if (budget.isExpired) return { kind: 'failed', failure: budget.failure(notSent) };
    const { preferred } = operation;
    if (last === undefined && preferred?.health.isEjected === false) {
      const isConnected =
        preferred.isConnected || (await this.#endpoints.connectedSoon(preferred, budget.signal));
      if (isConnected && this.#endpoints.isInRegion(preferred))
        return { kind: 'endpoint', endpoint: preferred };
    }
    const found = this.#endpoints.next(last) ?? (await this.#endpoints.connected(budget.signal, last));
    if (found === 'given-up') {
      const failure = budget.failure(notSent);
      const problem = this.#endpoints.regionProblem;
      return {
        kind: 'failed',
        failure: problem ? { ...failure, message: `${failure.message}: ${problem}` } : failure,
      };
    }
    if (found === 'unreachable') {
      return { kind: 'failed', failure: noConnection(await this.#endpoints.problems()) };
    }
    return { kind: 'endpoint', endpoint: found };
  }

  /** Sets the attempt's start deadline, and lets the monitor cancel the attempt once it is safe to resend. */
  #begin(
    { isWrite, isIdempotent, keyWrite, only }: RetryRules,
    chosen: Chosen,
    budget: RetryBudget,
    attempt: number,
    deadline: StartDeadline | undefined,
  ): Flight | undefined {
    const { monitor } = this.#endpoints;
    if (monitor === undefined || chosen.kind === 'failed') return undefined;
    const isLast = attempt >= budget.attempts;
    const cancel = isLast ? undefined : () => budget.abandonAttempt();
    if (keyWrite !== undefined && deadline !== undefined)
      return monitor.begin(chosen.endpoint, 'key-write', cancel, deadline.prepare(keyWrite, isLast));
    return monitor.begin(only ?? chosen.endpoint, 'call', isWrite && !isIdempotent ? undefined : cancel);
  }

  async #once<Result>(
    operation: Operation<Result>,
    endpoint: Endpoint,
    budget: RetryBudget,
    progress: Progress,
  ): Promise<AttemptOutcome<Result>> {
    const batchable = progress.attempt === 1 ? operation.batchable : undefined;
    if (batchable !== undefined) endpoint.batcher.inFlight += 1;
    let call: StubCall | undefined;
    try {
      let metadata = this.metadata();
      const batched = batchable && endpoint.batcher.submit(batchable.op(), metadata['authorization'], budget);
      if (batchable !== undefined && batched !== undefined) {
        const outcome = await batched;
        if (outcome.kind === 'succeeded')
          return { kind: 'succeeded', value: batchable.read(outcome.value, progress) };
        const failure = endpoint.batcher.failureOf(outcome);
        if (failure !== undefined) return { kind: 'failed', failure };
        metadata = this.metadata();
      }
      call = new StubCall(
        budget.trace ? { ...metadata, ...budget.trace } : metadata,
        budget.signal,
        budget.remainingMs,
      );
      return { kind: 'succeeded', value: await operation.send(endpoint, call, progress) };
    } catch (error) {
      // An error that the server sent just before the deadline is more informative than the timeout.
      if ((budget.isExpired || call?.signal.aborted) && !(error instanceof ClientError)) {
        return { kind: 'failed', failure: budget.failure({ isSent: true, endpoint: endpoint.address }) };
      }
      return { kind: 'failed', failure: failureOfCall(error, call?.trailer, endpoint.address) };
    } finally {
      if (batchable !== undefined) endpoint.batcher.inFlight -= 1;
    }
  }
}

/** Records a failed attempt, and waits until the next one is due. If there is none, throws the operation's error. */
async function backOff(
  operation: RetryRules,
  budget: RetryBudget,
  history: AttemptHistory<Endpoint>,
  { endpoint, failure }: FailedAttempt,
): Promise<void> {
  history.failed(endpoint, outcomeOf(failure) === 'UNKNOWN' || operation.isUncertain?.() === true);
  const { failures: attempts, isUncertain } = history;
  const waitMs = backoffMs(attempts, Math.random(), retryAfterMs(failure));
  const isHopeless = !isRetryable(failure) || operation.only?.health.isUnresponsive === true;
  // Don't back off past the deadline.
  if (attempts >= budget.attempts || isHopeless || waitMs >= budget.remainingMs) {
    const { isWrite, requestId } = operation;
    throw errorOf(failure, { isWrite, requestId, attempts, isUncertain });
  }
  await pause(waitMs, budget.signal);
}

interface Failed {
  readonly kind: 'failed';
  readonly failure: Failure;
}

type Chosen = { readonly kind: 'endpoint'; readonly endpoint: Endpoint } | Failed;
