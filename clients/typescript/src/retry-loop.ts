/**
 * The retry loop for calls. It decides when an attempt may be abandoned, and tracks whether a write may have been applied. The
 * `kindred` CLI uses this module with its own transport, so the module must not import gRPC or generated code.
 */

import { AttemptHistory } from './failover.ts';
import type { Flight, Monitor, Monitored } from './monitor.ts';
import { type KeyWrite, StartDeadline } from './start-deadline.ts';

/** The properties of an operation that decide when it is safe to resend. */
export interface ResendRules {
  readonly isWrite: boolean;
  /** True for a CRDT update. If an attempt may have been applied, the retries stay in that attempt's region. */
  readonly staysInRegion?: boolean;
  /** The request of a write to one key. Each attempt sets its start deadline in the request's options. */
  readonly keyWrite?: KeyWrite | undefined;
  /** The size of a transaction's values. */
  readonly valueBytes?: number;
  /** True for a write that is safe to resend while an earlier attempt is in flight. */
  readonly isIdempotent?: boolean;
  /** True for the renewal or release of a lock. It doesn't wait for a probe, which could be stuck behind the client's other calls. */
  readonly isLease?: boolean;
  /** The endpoint that every attempt calls. The operation fails if that endpoint is unresponsive. */
  readonly only?: Monitored | undefined;
}

/** The retry state of an operation. */
export interface Progress {
  /** The attempt number, starting at 1. */
  readonly attempt: number;
  /** True if an earlier attempt may have been applied. */
  readonly isUncertain: boolean;
}

export interface Failed<Failure> {
  readonly kind: 'failed';
  readonly failure: Failure;
}

export type Chosen<Endpoint, Failure> =
  | { readonly kind: 'endpoint'; readonly endpoint: Endpoint }
  | Failed<Failure>;

export type Outcome<Result, Failure> =
  | { readonly kind: 'succeeded'; readonly value: Result }
  | Failed<Failure>;

export interface FailedAttempt<Endpoint, Failure> {
  /** Undefined if the client found no endpoint to send the attempt to. */
  readonly endpoint: Endpoint | undefined;
  readonly failure: Failure;
}

/** The connections and the budget that one operation uses. */
export interface Transport<Endpoint, Result, Failure> {
  /** Undefined while there is only one endpoint. */
  readonly monitor: Monitor | undefined;
  /** The time until the operation times out. */
  readonly remainingMs: number;
  /** The number of calls that will soon be in flight. The first calls of a burst leave the process only after the rest have started. */
  readonly burstCalls?: number;
  /** Returns the endpoint for the next attempt. `last` is the endpoint of the previous one. */
  choose(last: Endpoint | undefined): Promise<Chosen<Endpoint, Failure>>;
  /** Waits for a probe of the chosen endpoint, and returns false if the write should go elsewhere. */
  passesProbe(endpoint: Endpoint, monitor: Monitor): Promise<boolean>;
  /** Returns where to retry a write that `origin` may have applied, or undefined to choose again. */
  near(origin: Endpoint, wanted: Endpoint): Promise<Endpoint | undefined>;
  /**
   * Returns undefined if the attempt may start at once. Otherwise, waits until the endpoint has room for it, and resolves with
   * undefined if the call should choose again.
   */
  enter?(endpoint: Endpoint, valueBytes: number): Promise<Chosen<Endpoint, Failure> | undefined> | undefined;
  /** Returns true if no attempt follows this one, which must therefore run to its end. */
  isLast(attempt: number): boolean;
  send(endpoint: Endpoint, progress: Progress): Promise<Outcome<Result, Failure>>;
  /** Makes the current `send` fail, because its endpoint is unresponsive. */
  abandon(): void;
  /** Called after each attempt, even if it found no endpoint. */
  attemptEnded?(hasSucceeded: boolean): void;
  isLateWrite(failure: Failure): boolean;
  mayBeApplied(failure: Failure): boolean;
  /**
   * Resolves when the next attempt may start, or throws the operation's error. `isOverdue` is true if the start deadline may have
   * caused the failure. The wait must last at least `holdMs`.
   */
  recover(
    failure: Failure,
    history: AttemptHistory<Endpoint>,
    isOverdue: boolean,
    holdMs: number,
  ): Promise<void> | void;
}

/** Makes attempts until one succeeds or the transport gives up. If the caller has made the first attempt, it passes `first`. */
export async function retried<Endpoint extends Monitored, Result, Failure>(
  rules: ResendRules,
  transport: Transport<Endpoint, Result, Failure>,
  first?: FailedAttempt<Endpoint, Failure>,
): Promise<Result> {
  const { isWrite, staysInRegion, keyWrite } = rules;
  const history = new AttemptHistory<Endpoint>();
  if (first !== undefined) {
    history.failed(first.endpoint, transport.mayBeApplied(first.failure));
    await transport.recover(first.failure, history, false, 0);
  }
  const clock = transport.monitor?.clock;
  const deadline = clock && keyWrite && new StartDeadline(clock);
  const valueBytes = keyWrite?.value?.data.length ?? rules.valueBytes ?? 0;
  for (;;) {
    const { last, origin, failures, isUncertain } = history;
    let chosen = await transport.choose(last);
    const { monitor } = transport;
    let endpoint: Endpoint | undefined;
    if (chosen.kind === 'endpoint') {
      endpoint = chosen.endpoint;
      if (
        isWrite &&
        rules.isLease !== true &&
        monitor?.isUnchecked(endpoint, valueBytes) &&
        !(await transport.passesProbe(endpoint, monitor))
      )
        continue;
      if (staysInRegion === true && origin !== undefined) endpoint = await transport.near(origin, endpoint);
      if (endpoint === undefined) continue;
      const waiting = transport.enter?.(endpoint, valueBytes);
      const admitted = waiting === undefined ? { kind: 'endpoint' as const, endpoint } : await waiting;
      if (admitted === undefined) continue;
      chosen = admitted;
    }
    let outcome: Outcome<Result, Failure> | undefined;
    if (chosen.kind === 'failed') outcome = chosen;
    else {
      endpoint = chosen.endpoint;
      const attempt = failures + 1;
      const cancel = transport.isLast(attempt) ? undefined : () => transport.abandon();
      const upload = clock?.uploads.begin(valueBytes, transport);
      const windowMs =
        monitor &&
        keyWrite &&
        deadline?.prepare(keyWrite, cancel === undefined, upload?.allowanceMs, transport.burstCalls);
      const flight = monitor && begin(rules, monitor, endpoint, cancel, windowMs);
      if (flight !== undefined) flight.isUpload = upload !== undefined;
      try {
        outcome = await transport.send(endpoint, { attempt, isUncertain });
      } finally {
        upload?.end(outcome?.kind === 'succeeded');
        monitor?.end(flight, outcome?.kind === 'succeeded');
      }
    }
    transport.attemptEnded?.(outcome.kind === 'succeeded');
    if (outcome.kind === 'succeeded') return outcome.value;
    const { failure } = outcome;
    const mayBeApplied = transport.mayBeApplied(failure);
    const isOverdue =
      keyWrite !== undefined &&
      deadline?.failed(keyWrite, transport.isLateWrite(failure), mayBeApplied) === true;
    history.failed(endpoint, mayBeApplied);
    await transport.recover(failure, history, isOverdue, deadline?.holdMs ?? 0);
  }
}

/** Lets the monitor call `cancel` once the attempt is safe to resend. `windowMs` comes from its start deadline, if it has one. */
function begin(
  { isWrite, isIdempotent, only }: ResendRules,
  monitor: Monitor,
  endpoint: Monitored,
  cancel: (() => void) | undefined,
  windowMs: number | undefined,
): Flight {
  if (windowMs !== undefined) return monitor.begin(endpoint, 'key-write', cancel, windowMs);
  return monitor.begin(only ?? endpoint, 'call', isWrite && !isIdempotent ? undefined : cancel);
}
