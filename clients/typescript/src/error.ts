/** The errors that the client throws. */

import { Status } from 'nice-grpc-common';
import { Context } from './context.ts';
import {
  type ErrorDetail as WireDetail,
  type ErrorReason as WireReason,
  ErrorReason as WireReasons,
} from './gen/kindred/v1/types.ts';
import type { Version } from './version.ts';

/** The name of a gRPC status code, for example `UNAVAILABLE`. */
export type StatusCode = keyof typeof Status;

/** The specific cause of a failure, for example `NOT_ENOUGH_REPLICAS`. See docs/reference/errors.md for the full list. */
export type ErrorReason = Exclude<
  keyof typeof WireReasons extends infer Name
    ? Name extends `ERROR_REASON_${infer Rest}`
      ? Rest
      : never
    : never,
  // A new reason would break programs that switch on every reason.
  'UNSPECIFIED' | 'LATE_WRITE'
>;

/**
 * The outcome of a failed operation.
 *
 * - `NOT_APPLIED`: the write didn't happen and never will.
 * - `UNKNOWN`: the write may have happened, or may still become visible.
 * - `NONE`: the operation was a read.
 * - `APPLIED`: the write happened. The call failed afterward, for example because it couldn't read what the write returned.
 */
export type WriteOutcome = 'NONE' | 'NOT_APPLIED' | 'UNKNOWN' | 'APPLIED';

/** A replica that failed to serve the request. */
export interface ReplicaFailure {
  readonly nodeId: string;
  readonly reason: ErrorReason | undefined;
}

/** The details that the server reported with a failure. */
export interface ErrorDetail {
  readonly reason: ErrorReason | undefined;
  /** The number of replicas that the consistency level requires, or 0 if not applicable. */
  readonly required: number;
  /** The number of the key's replicas that were up. */
  readonly alive: number;
  /** The number of replicas that had responded. */
  readonly answered: number;
  readonly failures: readonly ReplicaFailure[];
  /** The rejected field, for example `key.key`. Empty if not applicable. */
  readonly field: string;
  /** The context of the stored state. Set for TOO_MANY_SIBLINGS, CONFLICT and KEY_EXISTS. */
  readonly context: Context | undefined;
  /** How long to wait before retrying. Undefined if no delay is needed. */
  readonly retryAfterMs: number | undefined;
  /** The cluster map version that the server used, or 0 if not applicable. */
  readonly topologyEpoch: number;
  /** The region that has too few replicas, if the level counts them by region. */
  readonly region?: string | undefined;
}

/** The fields of a {@link KindredError}. */
export interface ErrorFields {
  readonly code: StatusCode;
  readonly outcome: WriteOutcome;
  readonly safeToRetry: boolean;
  readonly attempts: number;
  readonly endpoint: string | undefined;
  readonly detail: ErrorDetail | undefined;
  readonly requestId: Uint8Array | undefined;
}

/**
 * Thrown when an operation has failed and can't be retried any further. If the caller's signal aborted the operation, `code` is
 * `CANCELLED`, `name` is the conventional `AbortError`, and `cause` is the signal's reason.
 */
export class KindredError extends Error {
  override readonly name: string;
  /** The gRPC status of the last attempt. */
  readonly code: StatusCode;
  /** The outcome of the write across all attempts. It is UNKNOWN unless the client is certain. */
  readonly outcome: WriteOutcome;
  /** True if resending the request with the same request ID can't apply it twice. */
  readonly safeToRetry: boolean;
  /** The number of attempts, including those that failed before sending. It is 0 if the client rejected the arguments. */
  readonly attempts: number;
  /** The endpoint of the last attempt. Undefined if no node was contacted. */
  readonly endpoint: string | undefined;
  /** The server's details. Undefined if the server sent none, for example because the connection broke. */
  readonly detail: ErrorDetail | undefined;
  /** The request ID of the write. Pass it as `requestId` when you retry the write. */
  readonly requestId: Uint8Array | undefined;

  constructor(message: string, fields: ErrorFields, options?: ErrorOptions) {
    super(message, options);
    this.name = fields.code === 'CANCELLED' ? 'AbortError' : 'KindredError';
    this.code = fields.code;
    this.outcome = fields.outcome;
    this.safeToRetry = fields.safeToRetry;
    this.attempts = fields.attempts;
    this.endpoint = fields.endpoint;
    this.detail = fields.detail;
    this.requestId = fields.requestId;
  }

  /** The specific cause. Undefined if the server gave no reason, or one that this client doesn't recognize. */
  get reason(): ErrorReason | undefined {
    return this.detail?.reason;
  }

  /** Returns this error as that of a larger operation, which has its own outcome. `prefix` says what happened to that operation. */
  with(outcome: WriteOutcome, prefix?: string): KindredError {
    const message = prefix === undefined ? this.message : `${prefix}: ${this.message}`;
    const safeToRetry = this.safeToRetry && outcome !== 'APPLIED';
    return new KindredError(message, { ...this, outcome, safeToRetry }, { cause: this.cause });
  }
}

/**
 * An update or a typed read couldn't resolve a key's siblings. Either the key has no resolver, the resolver threw (see `cause`), or the update kept
 * losing races to other clients until `timeoutMs` or `updateAttempts` ran out. Merge `versions` and put the result with `context`.
 * If the outcome is `APPLIED`, the change is already stored as one of the siblings, so don't retry it.
 */
export class ConflictError extends KindredError {
  override readonly name: string = 'ConflictError';
  readonly versions: readonly Version[];
  readonly context: Context;

  constructor(
    message: string,
    conflict: {
      readonly versions: readonly Version[];
      readonly context: Context;
      readonly outcome: 'NONE' | 'NOT_APPLIED' | 'APPLIED';
      readonly attempts: number;
    },
    options?: ErrorOptions,
  ) {
    super(
      message,
      {
        code: 'FAILED_PRECONDITION',
        outcome: conflict.outcome,
        safeToRetry: false,
        attempts: conflict.attempts,
        endpoint: undefined,
        detail: undefined,
        requestId: undefined,
      },
      options,
    );
    this.versions = conflict.versions;
    this.context = conflict.context;
  }

  override get reason(): ErrorReason {
    return 'CONFLICT';
  }
}

/**
 * An argument that the client rejects before sending anything. The caller, which knows whether the operation is a write, converts
 * this error to a {@link KindredError}.
 */
export class InvalidArgument extends Error {
  override readonly name = 'InvalidArgument';
  readonly field: string;
  readonly reason: ErrorReason;

  constructor(field: string, problem: string, reason: ErrorReason = 'INVALID_REQUEST') {
    super(`${field}: ${problem}`);
    this.field = field;
    this.reason = reason;
  }

  toError(isWrite: boolean): KindredError {
    return new KindredError(this.message, {
      code: 'INVALID_ARGUMENT',
      outcome: isWrite ? 'NOT_APPLIED' : 'NONE',
      safeToRetry: true,
      attempts: 0,
      endpoint: undefined,
      detail: ownDetail(this.reason, { field: this.field }),
      requestId: undefined,
    });
  }
}

/** Builds an error that the client detected locally. */
export function ownError(code: StatusCode, message: string, outcome: WriteOutcome = 'NONE'): KindredError {
  return new KindredError(message, {
    code,
    outcome,
    safeToRetry: outcome !== 'APPLIED',
    attempts: 1,
    endpoint: undefined,
    detail: undefined,
    requestId: undefined,
  });
}

/** Builds the detail for an error that the client detected locally. */
export function ownDetail(
  reason: ErrorReason,
  more: Partial<Pick<ErrorDetail, 'field' | 'context'>>,
): ErrorDetail {
  return {
    reason,
    required: 0,
    alive: 0,
    answered: 0,
    failures: [],
    field: '',
    context: undefined,
    retryAfterMs: undefined,
    topologyEpoch: 0,
    ...more,
  };
}

/** Returns the name of a numeric status code, or UNKNOWN if gRPC doesn't define it. */
export function statusCodeOf(code: number): StatusCode {
  return (Status[code] as StatusCode | undefined) ?? 'UNKNOWN';
}

/** Converts the server's error detail to its public form. */
export function errorDetailOf(detail: WireDetail): ErrorDetail {
  const { retryAfter } = detail;
  return {
    reason: reasonOf(detail.reason),
    required: detail.required,
    alive: detail.alive,
    answered: detail.answered,
    failures: detail.failures.map(({ nodeId, reason }) => ({ nodeId, reason: reasonOf(reason) })),
    field: detail.field,
    context: detail.context.length === 0 ? undefined : Context.fromBytes(detail.context),
    retryAfterMs: retryAfter === undefined ? undefined : retryAfter.seconds * 1000 + retryAfter.nanos / 1e6,
    topologyEpoch: detail.topologyEpoch,
    ...(detail.region !== undefined && { region: detail.region }),
  };
}

const reasons: ReadonlyMap<number, ErrorReason> = new Map(
  Object.entries(WireReasons)
    .filter(([, value]) => value > 0 && value !== WireReasons.ERROR_REASON_LATE_WRITE)
    .map(([name, value]) => [value, name.slice('ERROR_REASON_'.length) as ErrorReason]),
);

function reasonOf(reason: WireReason): ErrorReason | undefined {
  return reasons.get(reason);
}
