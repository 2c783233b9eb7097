/** Runs an operation. If it is safe to do so, retries it on other endpoints, within the caller's timeout and attempt limit. */

import { ClientError, Metadata } from 'nice-grpc';
import { backoffMs } from './backoff.ts';
import { CALLS_MIN } from './batcher.ts';
import { CALLS_MAX, type CallWindow, type Slot, SMALL_BYTES_MAX } from './call-window.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';
import type { AttemptHistory } from './failover.ts';
import {
  AttemptFailed,
  alreadyClosed,
  errorOf,
  type Failure,
  failureOfCall,
  isOverQuota,
  isRetryable,
  noConnection,
  noToken,
  notSent,
  outcomeOf,
  prepared,
  retryAfterMs,
} from './failure.ts';
import { ErrorReason } from './gen/kindred/v1/types.ts';
import type { Monitor } from './monitor.ts';
import type { CallOptions } from './options.ts';
import type { Op } from './pipeline-stream.ts';
import { type RegionOptions, Regions } from './regions.ts';
import { type BudgetDefaults, RetryBudget } from './retry-budget.ts';
import {
  type Chosen,
  type FailedAttempt as FailedAttemptOf,
  type Outcome,
  type Progress,
  type ResendRules,
  retried,
  type Transport,
} from './retry-loop.ts';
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
export interface RetryRules extends ResendRules {
  /** Undefined for reads. */
  readonly requestId?: Uint8Array | undefined;
  /** True if the caller supplied the request ID. It affects only the reported outcome. */
  readonly isResent?: boolean | undefined;
  /** The endpoint to try first, if it is reachable. */
  readonly preferred?: Endpoint | undefined;
  /**
   * Reports whether part of the operation may have been applied, even if the last attempt applied nothing. Only operations with
   * several parts, such as batches, provide this function.
   */
  readonly isUncertain?: () => boolean;
  /** True for the put that acquires a lock. It never waits in a window, because the lease counts from before the wait. */
  readonly takesLock?: boolean;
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

export type { Progress };
export type AttemptOutcome<Result> = Outcome<Result, Failure>;
export type FailedAttempt = FailedAttemptOf<Endpoint, Failure>;

/** The defaults for calls that don't override them. */
export interface AttemptDefaults extends BudgetDefaults {
  /** Returns the metadata to send with every call. */
  readonly metadata: () => Readonly<Record<string, string>>;
}

/** Retries operations until they succeed or can't be retried. */
export class Attempts {
  readonly #defaults: AttemptDefaults;
  readonly #shared: Shared;
  #callsInRuns = 0;

  constructor(endpoints: Endpoints, defaults: AttemptDefaults, regions: RegionOptions = {}) {
    this.#shared = { endpoints, regions: new Regions(endpoints, this, regions), batchableInFlight: 0 };
    this.#defaults = defaults;
  }

  /** Runs an operation and returns its result. Throws KindredError. */
  async run<Result>(operation: Operation<Result>, options: CallOptions): Promise<Result> {
    using budget = prepared(operation.isWrite, () => new RetryBudget(options, this.#defaults));
    this.#shared.endpoints.operationStarted();
    try {
      return await this.retry(operation, budget, (endpoint, progress) =>
        this.#once(operation, endpoint, budget, progress),
      );
    } finally {
      this.#shared.endpoints.operationEnded();
    }
  }

  /**
   * Like `run`, for a caller that has its own budget and transport. `once` makes one attempt, and must not reject. If the caller has
   * made the first attempt itself, it passes the failure as `first`.
   */
  retry<Result>(
    operation: RetryRules,
    budget: RetryBudget,
    once: (endpoint: Endpoint, progress: Progress) => Promise<AttemptOutcome<Result>>,
    first?: FailedAttempt,
  ): Promise<Result> {
    return retried(operation, new GrpcTransport(this.#shared, operation, budget, once), first);
  }

  /** Returns the round-robin position for a batchable call that is about to start, or undefined if the client isn't busy. */
  nextRunPosition(): number | undefined {
    return this.#shared.batchableInFlight + 1 < CALLS_MIN
      ? undefined
      : Math.floor(this.#callsInRuns++ / RUN_CALLS);
  }

  /** The number of calls in flight. The monitor also sees those that can't be batched, but only once they have been sent. */
  get inFlight(): number {
    return Math.max(this.#shared.batchableInFlight, this.#shared.endpoints.monitor?.clock.calls ?? 0);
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

/** The state that all operations of a client share. */
interface Shared {
  readonly endpoints: Endpoints;
  readonly regions: Regions;
  /** The number of first attempts in flight that could be batched, over all endpoints. */
  batchableInFlight: number;
}

/** Connects one operation's retry loop to the client's channels. All attempts share the caller's timeout. */
class GrpcTransport<Result> implements Transport<Endpoint, Result, Failure> {
  readonly send: (endpoint: Endpoint, progress: Progress) => Promise<AttemptOutcome<Result>>;
  readonly #shared: Shared;
  readonly #operation: RetryRules;
  readonly #budget: RetryBudget;
  #batchable: number;
  #entered: { readonly window: CallWindow; readonly slot: Slot } | undefined;
  /** The endpoint that failed while the call waited for it. A call moves only once, because every endpoint may have failed. */
  #movedFrom: Endpoint | undefined;
  /** The attempts that a quota rejected, which don't count toward the limit. */
  #throttled = 0;

  constructor(
    shared: Shared,
    operation: RetryRules,
    budget: RetryBudget,
    send: GrpcTransport<Result>['send'],
  ) {
    this.send = send;
    this.#shared = shared;
    this.#operation = operation;
    this.#budget = budget;
    // Count the first attempt before any await, so that the rest of a synchronous burst sees it.
    this.#batchable = operation.batchable === undefined ? 0 : 1;
    shared.batchableInFlight += this.#batchable;
  }

  get monitor(): Monitor | undefined {
    return this.#shared.endpoints.monitor;
  }

  get remainingMs(): number {
    return this.#budget.remainingMs;
  }

  get burstCalls(): number {
    const { batchableInFlight, endpoints } = this.#shared;
    return Math.min(batchableInFlight, CALLS_MAX * endpoints.configured.length);
  }

  async choose(last = this.#movedFrom): Promise<Chosen<Endpoint, Failure>> {
    const { endpoints } = this.#shared;
    const budget = this.#budget;
    if (budget.isExpired) return { kind: 'failed', failure: budget.failure(notSent) };
    const { preferred } = this.#operation;
    if (last === undefined && preferred?.health.mayLead === true) {
      const isConnected = preferred.isConnected || (await endpoints.connectedSoon(preferred, budget.signal));
      if (isConnected && endpoints.mayCall(preferred)) return { kind: 'endpoint', endpoint: preferred };
    }
    const found = endpoints.next(last) ?? (await endpoints.connected(budget.signal, last));
    if (endpoints.isDisconnected) return { kind: 'failed', failure: alreadyClosed('the client') };
    if (found === 'given-up') {
      const failure = budget.failure(notSent);
      const problem = endpoints.regionProblem;
      return {
        kind: 'failed',
        failure: problem ? { ...failure, message: `${failure.message}: ${problem}` } : failure,
      };
    }
    if (found === 'unreachable') return { kind: 'failed', failure: noConnection(await endpoints.problems()) };
    return { kind: 'endpoint', endpoint: found };
  }

  async passesProbe(endpoint: Endpoint, monitor: Monitor): Promise<boolean> {
    const budget = this.#budget;
    const isRejected = await monitor.rejects(endpoint, budget.remainingMs / 2, budget.signal);
    return !isRejected && !budget.isExpired && endpoint.isConnected;
  }

  near(origin: Endpoint, wanted: Endpoint): Promise<Endpoint> {
    return this.#shared.regions.near(origin, wanted, this.#budget.signal);
  }

  enter(endpoint: Endpoint, valueBytes: number): Promise<Chosen<Endpoint, Failure> | undefined> | undefined {
    const isLarge = valueBytes > SMALL_BYTES_MAX;
    if (!isLarge && this.#batchable === 0) return undefined;
    const window = isLarge ? endpoint.largeWrites : endpoint.batcher.window;
    const slot = window.tryEnter(valueBytes);
    if (slot !== undefined) this.#entered = { window, slot };
    else if (this.#operation.takesLock !== true) return this.#wait(endpoint, window, valueBytes);
    return undefined;
  }

  async #wait(
    endpoint: Endpoint,
    window: CallWindow,
    valueBytes: number,
  ): Promise<Chosen<Endpoint, Failure> | undefined> {
    const { batcher, address } = endpoint;
    const slot = await window.wait(valueBytes, this.#budget);
    if (slot !== undefined) this.#entered = { window, slot };
    if (slot === undefined || this.#budget.isExpired)
      return { kind: 'failed', failure: this.#budget.failure({ isSent: false, endpoint: address }) };
    const isHealthy = endpoint.health.mayLead && endpoint.isConnected && !batcher.hasLostStream;
    if (this.#shared.endpoints.mayCall(endpoint) && (isHealthy || this.#movedFrom !== undefined))
      return { kind: 'endpoint', endpoint };
    this.#movedFrom = endpoint;
    this.#leave(false);
    return undefined;
  }

  #leave(hasSucceeded: boolean): void {
    this.#entered?.window.leave(this.#entered.slot, hasSucceeded);
    this.#entered = undefined;
  }

  isLast(attempt: number): boolean {
    return attempt - this.#throttled >= this.#budget.attempts;
  }

  abandon(): void {
    this.#budget.abandonAttempt();
  }

  attemptEnded(hasSucceeded: boolean): void {
    this.#shared.batchableInFlight -= this.#batchable;
    this.#batchable = 0;
    this.#leave(hasSucceeded);
  }

  isLateWrite({ detail }: Failure): boolean {
    return detail?.reason === ErrorReason.ERROR_REASON_LATE_WRITE;
  }

  mayBeApplied(failure: Failure): boolean {
    return outcomeOf(failure) === 'UNKNOWN' || this.#operation.isUncertain?.() === true;
  }

  async recover(
    failure: Failure,
    { failures: attempts, isUncertain }: AttemptHistory<Endpoint>,
    _isOverdue: boolean,
    holdMs: number,
  ): Promise<void> {
    const { isWrite, requestId, isResent, only } = this.#operation;
    if (isOverQuota(failure) && this.#budget.attempts > 1) this.#throttled += 1;
    const waitMs = backoffMs(attempts, Math.random(), Math.max(retryAfterMs(failure), holdMs));
    const isHopeless = !isRetryable(failure) || only?.health.isUnresponsive === true;
    // Don't back off past the deadline.
    if (this.isLast(attempts) || isHopeless || waitMs >= this.#budget.remainingMs)
      throw errorOf(failure, { isWrite, requestId, attempts, isUncertain, isResent });
    await pause(waitMs, this.#budget.signal);
  }
}
