/**
 * Classifies a failed attempt: the outcome of the write, and whether it can be retried. The key invariant is that a write is
 * reported as NOT_APPLIED only when that is certain.
 */

import { ClientError, type Metadata, Status } from 'nice-grpc';
import { type ConnectionProblem, noConnectionText } from './connection-problem.ts';
import {
  errorDetailOf,
  InvalidArgument,
  KindredError,
  type StatusCode,
  statusCodeOf,
  type WriteOutcome,
} from './error.ts';
import { Status as RpcStatus } from './gen/google/rpc/status.ts';
import {
  ErrorDetail,
  ErrorReason,
  type ItemStatus,
  WriteOutcome as WireOutcome,
} from './gen/kindred/v1/types.ts';
import { UNRESPONSIVE } from './monitor.ts';
import { TypeMismatch } from './results.ts';

/** The failure of one attempt. */
export interface Failure {
  readonly code: StatusCode;
  readonly message: string;
  readonly detail: ErrorDetail | undefined;
  readonly endpoint: string | undefined;
  /** True if it is certain that no node received any part of the request. */
  readonly isUnsent: boolean;
  /** True if the operation must not be retried, for example after a cancellation or a timeout. */
  readonly isFinal: boolean;
  readonly cause: unknown;
}

/** Ends an attempt with a failure that is already classified. */
export class AttemptFailed extends Error {
  override readonly name = 'AttemptFailed';
  readonly failure: Failure;

  constructor(failure: Failure) {
    super(failure.message);
    this.failure = failure;
  }
}

/** Classifies the error that ended a call. */
export function failureOfCall(error: unknown, trailer: Metadata | undefined, endpoint: string): Failure {
  if (error instanceof TypeMismatch) return failureOfMismatch(error, endpoint);
  if (error instanceof AttemptFailed) return error.failure;
  if (!(error instanceof ClientError)) {
    return {
      code: 'INTERNAL',
      message: error instanceof Error ? error.message : String(error),
      detail: undefined,
      endpoint,
      isUnsent: false,
      isFinal: true,
      cause: error,
    };
  }
  const detail = readDetail(trailer?.get(DETAILS_TRAILER));
  const isCutOff = detail === undefined && isCancelledByOthers(error);
  return {
    code: isCutOff ? 'UNAVAILABLE' : statusCodeOf(error.code),
    message: isCutOff ? `the server ended the call: ${error.details}` : withAdvice(error.details),
    detail,
    endpoint,
    isUnsent: detail === undefined && NEVER_SENT.test(error.details),
    isFinal: false,
    cause: error,
  };
}

/** Builds the same failure that the server returns for a write of the wrong type. */
export function failureOfMismatch({ message, context }: TypeMismatch, endpoint: string): Failure {
  return {
    code: 'FAILED_PRECONDITION',
    message,
    detail: ErrorDetail.create({
      reason: ErrorReason.ERROR_REASON_TYPE_MISMATCH,
      // The response to a write includes the stored state only if the write was rejected.
      writeOutcome: WireOutcome.WRITE_OUTCOME_NOT_APPLIED,
      safeToRetry: true,
      context,
    }),
    endpoint,
    isUnsent: false,
    isFinal: true,
    cause: undefined,
  };
}

/** Builds the failure for an error (`cause`) thrown by the caller's token function. */
export function noToken(cause: unknown): Failure {
  return {
    code: 'UNAUTHENTICATED',
    message: `cannot get a token: ${cause instanceof Error ? cause.message : String(cause)}`,
    detail: undefined,
    endpoint: undefined,
    isUnsent: true,
    isFinal: true,
    cause,
  };
}

/** Classifies the error status of one item in a batch or pipeline. */
export function failureOfItem(status: ItemStatus, endpoint: string): Failure {
  return {
    code: statusCodeOf(status.code),
    message: status.message,
    detail: status.detail,
    endpoint,
    isUnsent: false,
    isFinal: false,
    cause: undefined,
  };
}

/** Builds the failure for an attempt that couldn't reach any endpoint. */
export function noConnection(problems: readonly ConnectionProblem[] | string): Failure {
  return {
    code: 'UNAVAILABLE',
    message: typeof problems === 'string' ? problems : noConnectionText(problems),
    detail: undefined,
    endpoint: undefined,
    isUnsent: true,
    isFinal: false,
    cause: undefined,
  };
}

/** Builds the failure for a stream that the server ended prematurely. */
export function streamEnded(endpoint: string): Failure {
  return {
    code: 'UNAVAILABLE',
    message: 'the server ended the stream',
    detail: undefined,
    endpoint,
    isUnsent: false,
    isFinal: false,
    cause: undefined,
  };
}

/** The client canceled the attempt, because its endpoint stopped responding. */
export function unresponsive({ isSent, endpoint }: Sent): Failure {
  return { ...streamEnded(''), message: UNRESPONSIVE, endpoint, isUnsent: !isSent };
}

/** Converts a stream's failure into the failure of an operation whose result may have been lost. */
export function withUnknownOutcome(failure: Failure): Failure {
  if (outcomeOf(failure) === 'UNKNOWN') return failure;
  const { detail, message } = failure;
  return {
    ...failure,
    message: `the operation's result may have been lost, because its stream ended with this error: ${message}`,
    detail: detail && { ...detail, writeOutcome: WireOutcome.WRITE_OUTCOME_UNKNOWN },
    isUnsent: false,
  };
}

/** The operation's stream was opened with a token that has since been replaced. The server didn't execute the operation. */
export function outdatedToken(endpoint: string): Failure {
  return {
    code: 'UNAVAILABLE',
    message: 'the stream was opened with an outdated token',
    detail: undefined,
    endpoint,
    isUnsent: true,
    isFinal: false,
    cause: undefined,
  };
}

/**
 * Reports whether a node ended a stream because the stream's access token expired. If the stream has delivered a message, its token
 * must have been valid at first, so the caller can reopen the stream with the current token. If the node rejected the token before
 * the first message, the failure is permanent.
 */
export function isExpiredStream(failure: Failure, hasDelivered: boolean): boolean {
  return hasDelivered && failure.code === 'UNAUTHENTICATED';
}

/** Builds the failure for an operation whose deadline has passed. */
export function timedOut(timeoutMs: number, sent: Sent): Failure {
  return {
    code: 'DEADLINE_EXCEEDED',
    message: sent.isSent ? `no response within ${timeoutMs} ms` : `not sent within ${timeoutMs} ms`,
    detail: undefined,
    endpoint: sent.endpoint,
    isUnsent: !sent.isSent,
    isFinal: true,
    cause: undefined,
  };
}

/** Builds the failure for an operation that the caller aborted. */
export function cancelled(reason: unknown, sent: Sent): Failure {
  return {
    code: 'CANCELLED',
    message: 'the operation was cancelled',
    detail: undefined,
    endpoint: sent.endpoint,
    isUnsent: !sent.isSent,
    isFinal: true,
    cause: reason,
  };
}

/** Builds the failure for an operation that began after the client or pipeline was closed. `what` names the closed object. */
export function alreadyClosed(what: string): Failure {
  return {
    code: 'FAILED_PRECONDITION',
    message: `${what} is closed`,
    detail: undefined,
    endpoint: undefined,
    isUnsent: true,
    isFinal: true,
    cause: undefined,
  };
}

/** Records whether an attempt may have reached a node, and which endpoint the attempt used. */
export interface Sent {
  readonly isSent: boolean;
  readonly endpoint: string | undefined;
}

export const notSent: Sent = { isSent: false, endpoint: undefined };

/** Returns the write outcome of this attempt, ignoring any earlier attempts. */
export function outcomeOf(failure: Failure): 'NOT_APPLIED' | 'UNKNOWN' {
  const { detail } = failure;
  if (detail === undefined) return failure.isUnsent ? 'NOT_APPLIED' : 'UNKNOWN';
  return detail.writeOutcome === WireOutcome.WRITE_OUTCOME_NOT_APPLIED ? 'NOT_APPLIED' : 'UNKNOWN';
}

/** Reports whether a retry with the same request ID is safe and might succeed. */
export function isRetryable(failure: Failure): boolean {
  const { detail, code } = failure;
  if (failure.isFinal) return false;
  if (detail !== undefined) return detail.safeToRetry && isTransient(detail.reason, code);
  switch (code) {
    case 'UNAVAILABLE':
    case 'DEADLINE_EXCEEDED':
      return true;
    // grpc-js reports these codes when a connection breaks during a call.
    case 'INTERNAL':
    case 'UNKNOWN':
      return /RST_STREAM|GOAWAY|ECONNRESET|EPIPE|Connection dropped|socket/i.test(failure.message);
    default:
      return false;
  }
}

/** Reports whether a rate quota rejected the attempt. */
export function isOverQuota({ detail }: Failure): boolean {
  return detail?.remedy === 'wait-for-quota';
}

/** Returns the retry delay that the server requested, in milliseconds. */
export function retryAfterMs(failure: Failure): number {
  const retryAfter = failure.detail?.retryAfter;
  return retryAfter === undefined ? 0 : retryAfter.seconds * 1000 + retryAfter.nanos / 1e6;
}

/** Builds the caller's error from the last failure and the history of the operation. */
export function errorOf(
  failure: Failure,
  operation: {
    readonly isWrite: boolean;
    readonly requestId: Uint8Array | undefined;
    readonly attempts: number;
    /** True if an earlier attempt may have been applied. */
    readonly isUncertain: boolean;
    /** True if the caller supplied the request ID, so an earlier call may have applied the write. */
    readonly isResent?: boolean | undefined;
  },
): KindredError {
  const { detail } = failure;
  const outcome: WriteOutcome = !operation.isWrite
    ? 'NONE'
    : operation.isUncertain || (operation.isResent === true && !coversEarlierCalls(failure))
      ? 'UNKNOWN'
      : outcomeOf(failure);
  return new KindredError(
    failure.message,
    {
      code: failure.code,
      outcome,
      // If the server sent no error detail, assume that a retry is safe, because the request ID prevents a duplicate write.
      safeToRetry: detail?.safeToRetry ?? true,
      attempts: operation.attempts,
      endpoint: failure.endpoint,
      detail: detail === undefined ? undefined : errorDetailOf(detail),
      requestId: operation.requestId,
    },
    failure.cause === undefined ? undefined : { cause: failure.cause },
  );
}

/**
 * Reports whether a rejection is final for every attempt with the same request ID. If a node can't rule out an earlier call, it
 * reports these rejections with an unknown outcome.
 */
function coversEarlierCalls({ code, detail }: Failure): boolean {
  if (detail === undefined) return false;
  // Without a field, TOO_LARGE means that the bucket has reached its storage quota.
  return (
    finalCodes.has(code) || (detail.reason === ErrorReason.ERROR_REASON_TOO_LARGE && detail.field !== '')
  );
}

const finalCodes: ReadonlySet<StatusCode> = new Set([
  'INVALID_ARGUMENT',
  'NOT_FOUND',
  'UNIMPLEMENTED',
  'FAILED_PRECONDITION',
]);

/** Calls `prepare` to build a request. If it throws InvalidArgument, rethrows the error as a KindredError. */
export function prepared<Request>(isWrite: boolean, prepare: () => Request): Request {
  try {
    return prepare();
  } catch (error) {
    throw error instanceof InvalidArgument ? error.toError(isWrite) : error;
  }
}

/** Throws KindredError if the client is closed. `requestId` is undefined for reads. */
export function throwIfClosed(
  client: { readonly isClosed: boolean },
  requestId: Uint8Array | undefined,
  isResent = false,
): void {
  if (!client.isClosed) return;
  const isWrite = requestId !== undefined;
  throw errorOf(alreadyClosed('the client'), {
    isWrite,
    requestId,
    attempts: 0,
    isUncertain: false,
    isResent,
  });
}

function withAdvice(message: string): string {
  return /HTTP status code 413\b/.test(message)
    ? `${message}: a proxy limits the size of requests, and counts a whole pipeline as one request; in nginx, set client_max_body_size 0`
    : message;
}

/** The messages that grpc-js reports for a call that never had a connection. */
const NEVER_SENT = /^(No connection established|Name resolution failed|Channel closed before call started)/;
export const DETAILS_TRAILER = 'grpc-status-details-bin';
/** The message that grpc-js reports when the caller cancels a call. */
const CANCELLED_BY_CALLER = 'Cancelled on client';
const ERROR_DETAIL_TYPE = 'type.googleapis.com/kindred.v1.ErrorDetail';

/**
 * Reports whether the call was canceled by a proxy or a node resetting the stream. The client reports CANCELLED only for calls that
 * the caller canceled.
 */
function isCancelledByOthers({ code, details }: ClientError): boolean {
  return code === Status.CANCELLED && details !== CANCELLED_BY_CALLER;
}

export function readDetail(bytes: Uint8Array | string | undefined): ErrorDetail | undefined {
  if (bytes === undefined || typeof bytes === 'string') return undefined;
  try {
    const packed = RpcStatus.decode(bytes).details.find(({ typeUrl }) => typeUrl === ERROR_DETAIL_TYPE);
    return packed === undefined ? undefined : ErrorDetail.decode(packed.value);
  } catch {
    // Ignore a corrupt or unrecognized detail. This is safe, because the client makes conservative assumptions without a detail.
    return undefined;
  }
}

function isTransient(reason: ErrorReason, code: StatusCode): boolean {
  // A newer server may send a reason that this client doesn't recognize. In that case, use the status code.
  return transientReasons.has(reason) || (!knownReasons.has(reason) && code === 'UNAVAILABLE');
}

const transientReasons: ReadonlySet<number> = new Set([
  ErrorReason.ERROR_REASON_NOT_ENOUGH_REPLICAS,
  ErrorReason.ERROR_REASON_QUORUM_TIMEOUT,
  ErrorReason.ERROR_REASON_REPLICA_FAILURE,
  ErrorReason.ERROR_REASON_CONTEXT_NOT_REACHED,
  ErrorReason.ERROR_REASON_NODE_OVERLOADED,
  ErrorReason.ERROR_REASON_DISK_FULL,
  ErrorReason.ERROR_REASON_NODE_DRAINING,
  ErrorReason.ERROR_REASON_STORAGE_FAILED,
  ErrorReason.ERROR_REASON_RETRY_UNSAFE,
  ErrorReason.ERROR_REASON_LATE_WRITE,
  ErrorReason.ERROR_REASON_CONTENTION,
]);

const knownReasons: ReadonlySet<number> = new Set(Object.values(ErrorReason).filter((reason) => reason > 0));
