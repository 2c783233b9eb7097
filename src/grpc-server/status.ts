/**
 * Builds the gRPC status and ErrorDetail for each failure, using the table in `failure-status.ts`.
 *
 * Service configs, proxies and users all retry UNAVAILABLE, so that code is used only if the call applied nothing. If it may have
 * applied a write, the code is DEADLINE_EXCEEDED or ABORTED, or INTERNAL for a bug.
 */

import { Metadata, type StatusObject, status } from '@grpc/grpc-js';
import type { VersionedRecord } from '../core/causality/record.ts';
import { type Failure, OperationError, type ReplicaFailureReason } from '../core/failure.ts';
import { Status } from '../gen/google/rpc/status.ts';
import {
  ErrorDetail,
  ErrorReason,
  type ItemStatus,
  WriteOutcome as WireOutcome,
} from '../gen/kindred/v1/types.ts';
import { boundedMessage } from './bounded-message.ts';
import { detailsTrailer, errorDetailType } from './error-detail.ts';
import { advice, type FailedOperation, failureStatusOf, remedyOf } from './failure-status.ts';
import { clusterHeader } from './incoming-call.ts';
import { durationMsOf, durationOfMs } from './protobuf-time.ts';
import { afterUnknownAttempt, scopeOf } from './retry-outcome.ts';

export interface Attempt extends FailedOperation {
  /** True if the client's gRPC library retried the operation automatically. The outcome of the earlier attempt is unknown. */
  readonly isRetry: boolean;
  /** True if the caller says that an earlier attempt may have been applied. See `followsUnknownAttempt`. */
  readonly followsUnknown?: boolean;
  /** True if the failure ends a stream. Other operations on it may have been applied, but the client won't get their results. */
  readonly endsOthers?: boolean;
  /** The current cluster map version, or 0 if it is irrelevant to the failure. */
  readonly mapVersion: number;
  /** Encodes the key's causal context, which the client needs in order to resolve a conflict. */
  readonly encodeContext: ((record: VersionedRecord | undefined) => Uint8Array) | undefined;
}

/** A failure that has already been converted to a status. */
export class StatusError extends Error {
  override readonly name = 'StatusError';
  readonly item: ItemStatus;
  constructor(item: ItemStatus) {
    super(item.message);
    this.item = item;
  }
}

export function itemStatusOf(failure: Failure, attempt: Attempt): ItemStatus {
  const own = ownStatusOf(failure, attempt);
  // Every node rejects a malformed message, so any earlier attempts of this request must have been rejected too.
  const isUnreadable = failure.kind === 'invalid' && failure.field === 'message';
  return withUnknownOutcome(own, isUnreadable ? { ...attempt, isRetry: false } : attempt);
}

/**
 * Changes a NOT_APPLIED outcome to UNKNOWN for an automatic retry, because a gRPC library reports only the last attempt to its
 * caller. Even if this node is draining, overloaded or configured to reject the request, an earlier attempt may have succeeded on
 * another node. That attempt may even have written the version that this attempt conflicts with (KEY_EXISTS, CONFLICT). Checking a
 * replica for the request ID can't rule this out, because the earlier attempt may still be in flight.
 *
 * A failure that ends a stream also becomes UNKNOWN, because other operations on the stream may have been applied.
 */
function withUnknownOutcome(item: ItemStatus, attempt: Attempt): ItemStatus {
  const { code, message, detail } = item;
  const { isRetry, endsOthers, followsUnknown } = attempt;
  if (!isRetry && endsOthers !== true)
    return followsUnknown === true && scopeOf(item) === 'attempt'
      ? afterUnknownAttempt(item, attempt.hasRequestId)
      : item;
  if (detail?.writeOutcome !== WireOutcome.WRITE_OUTCOME_NOT_APPLIED) return item;
  return {
    code: code === status.DEADLINE_EXCEEDED ? code : status.ABORTED,
    message: isRetry
      ? `your gRPC client retried this write automatically, and the retry was not applied: ${message}. The outcome of the earlier attempts is unknown. ${advice('unknown', attempt)}`
      : `${message}. This error ended the stream, and operations without a result may have been applied: retry those that have a request_id, and read the keys of the rest`,
    detail: {
      ...detail,
      writeOutcome: WireOutcome.WRITE_OUTCOME_UNKNOWN,
      safeToRetry: attempt.hasRequestId,
    },
  };
}

/** Returns the status of a request that is too large or violates the gRPC protocol. `code` and `message` come from grpc-js. */
export function itemStatusOfUnread(code: status, message: string, attempt: Attempt): ItemStatus {
  const reason = code === status.RESOURCE_EXHAUSTED ? 'too-large' : 'invalid-request';
  const own = ownStatusOf({ kind: 'invalid', reason, field: 'message', problem: message }, attempt);
  return withUnknownOutcome({ ...own, code, message }, attempt);
}

/** Returns the status of this attempt alone, ignoring earlier attempts. */
function ownStatusOf(failure: Failure, attempt: Attempt): ItemStatus {
  const reported = failureStatusOf(failure, attempt);
  const isWrite = attempt.kind === 'write';
  const unknown = isWrite && reported.outcome === 'unknown';
  const detail: ErrorDetail = {
    reason: reported.reason,
    writeOutcome: isWrite
      ? unknown
        ? WireOutcome.WRITE_OUTCOME_UNKNOWN
        : WireOutcome.WRITE_OUTCOME_NOT_APPLIED
      : WireOutcome.WRITE_OUTCOME_UNSPECIFIED,
    safeToRetry: !unknown || attempt.hasRequestId,
    retryAfter: reported.retryAfterMs === undefined ? undefined : durationOfMs(reported.retryAfterMs),
    required: 'required' in failure ? failure.required : 0,
    alive: 'alive' in failure ? failure.alive : 0,
    answered: 'answered' in failure ? failure.answered : 0,
    failures:
      'failures' in failure
        ? failure.failures.map(({ node, reason }) => ({ nodeId: node, reason: replicaReasons[reason] }))
        : [],
    topologyEpoch: attempt.mapVersion,
    context:
      'record' in failure && attempt.encodeContext !== undefined
        ? attempt.encodeContext(failure.record)
        : noBytes,
    field: fieldOf(failure),
    region: 'region' in failure ? failure.region : undefined,
    remedy: remedyOf(failure),
  };
  return { code: reported.code, message: reported.message, detail };
}

const noBytes = new Uint8Array(0);

function fieldOf(failure: Failure): string {
  if (failure.kind === 'permission-denied') return failure.permission;
  if (failure.kind === 'other-cluster') return clusterHeader;
  return failure.kind === 'invalid' ? failure.field : '';
}

const replicaReasons: Readonly<Record<ReplicaFailureReason, ErrorReason>> = {
  'not-sent': ErrorReason.ERROR_REASON_REPLICA_FAILURE,
  lost: ErrorReason.ERROR_REASON_REPLICA_FAILURE,
  'timed-out': ErrorReason.ERROR_REASON_QUORUM_TIMEOUT,
  overloaded: ErrorReason.ERROR_REASON_NODE_OVERLOADED,
  'storage-failed': ErrorReason.ERROR_REASON_STORAGE_FAILED,
  'disk-full': ErrorReason.ERROR_REASON_DISK_FULL,
  'record-corrupt': ErrorReason.ERROR_REASON_STORAGE_FAILED,
  'not-synced': ErrorReason.ERROR_REASON_REPLICA_FAILURE,
  rejected: ErrorReason.ERROR_REASON_REPLICA_FAILURE,
  outdated: ErrorReason.ERROR_REASON_REPLICA_FAILURE,
  syncing: ErrorReason.ERROR_REASON_REPLICA_FAILURE,
  'wrong-layout': ErrorReason.ERROR_REASON_REPLICA_FAILURE,
};

/** Logs an internal error and returns an incident ID, which is sent to the client instead of the error's text. */
export type ReportIncident = (error: unknown) => string;

/** Returns the status for any thrown error. An unexpected error is a bug, and its text appears only in the log. */
export function itemStatusOfError(
  error: unknown,
  attempt: Attempt,
  reportIncident: ReportIncident,
): ItemStatus {
  // The status may come from the node that executed this attempt, which doesn't know about earlier attempts.
  if (error instanceof StatusError) return withUnknownOutcome(error.item, attempt);
  if (error instanceof OperationError) return itemStatusOf(error.failure, attempt);
  const unknown = attempt.kind === 'write';
  return {
    code: status.INTERNAL,
    message: `internal error ${reportIncident(error)}: search the node's log for this ID to see the details`,
    detail: ErrorDetail.create({
      writeOutcome: unknown ? WireOutcome.WRITE_OUTCOME_UNKNOWN : WireOutcome.WRITE_OUTCOME_UNSPECIFIED,
      safeToRetry: !unknown || attempt.hasRequestId,
      topologyEpoch: attempt.mapVersion,
    }),
  };
}

/** The trailer that sets a gRPC library's retry delay in milliseconds. A negative value forbids the retry (gRFC A6). */
export const pushbackTrailer = 'grpc-retry-pushback-ms';
export const neverRetry = '-1';

/**
 * Returns the grpc-js status of a failed call. `isRepeatable` is false for a write without a request ID, because the server would
 * reject an automatic retry of that write.
 */
export function grpcStatusOf(item: ItemStatus, isRepeatable = true): StatusObject {
  const metadata = new Metadata();
  const { code, detail } = item;
  const details = boundedMessage(item.message);
  if (detail !== undefined) {
    const packed = Status.encode({
      code,
      message: details,
      details: [{ typeUrl: errorDetailType, value: ErrorDetail.encode(detail).finish() }],
    }).finish();
    metadata.set(detailsTrailer, Buffer.from(packed.buffer, packed.byteOffset, packed.byteLength));
    const pushback = isRepeatable && !finalCodes.has(code) ? pushbackOf(detail) : neverRetry;
    if (pushback !== undefined) metadata.set(pushbackTrailer, pushback);
  }
  return { code, details, metadata };
}

/** Returns the value of the retry pushback trailer, or undefined to let the client's gRPC library choose the delay. */
function pushbackOf({ reason, writeOutcome, safeToRetry, retryAfter }: ErrorDetail): string | undefined {
  if (!safeToRetry || finalReasons.has(reason)) return neverRetry;
  // If the outcome is unknown, the write may have conflicted with its own earlier attempt. A retry can then succeed, because a
  // replica that has seen the request ID returns the original response.
  const inDoubt = writeOutcome === WireOutcome.WRITE_OUTCOME_UNKNOWN;
  if (keyReasons.has(reason) && !inDoubt) return neverRetry;
  return retryAfter && String(Math.ceil(durationMsOf(retryAfter)));
}

/** Retrying these codes is pointless until the caller's credentials or permissions change. */
const finalCodes: ReadonlySet<number> = new Set([status.UNAUTHENTICATED, status.PERMISSION_DENIED]);
/** Errors with these reasons aren't worth retrying, because every node would reject the request in the same way. */
const finalReasons: ReadonlySet<ErrorReason> = new Set([
  ErrorReason.ERROR_REASON_INVALID_REQUEST,
  ErrorReason.ERROR_REASON_CONTEXT_INVALID,
  ErrorReason.ERROR_REASON_TOO_LARGE,
  ErrorReason.ERROR_REASON_REQUEST_ID_REUSED,
  ErrorReason.ERROR_REASON_BUCKET_UNKNOWN,
  ErrorReason.ERROR_REASON_OPERATION_UNKNOWN,
  ErrorReason.ERROR_REASON_OPERATION_RUNNING,
  ErrorReason.ERROR_REASON_NOT_READY,
  ErrorReason.ERROR_REASON_RESUME_INVALID,
]);
/** The reasons that depend on the key's current state. A retry fails in the same way until the key changes. */
const keyReasons: ReadonlySet<ErrorReason> = new Set([
  ErrorReason.ERROR_REASON_CONFLICT,
  ErrorReason.ERROR_REASON_KEY_EXISTS,
  ErrorReason.ERROR_REASON_TYPE_MISMATCH,
  ErrorReason.ERROR_REASON_TOO_MANY_SIBLINGS,
]);

/** Returns the `reason` metric label, such as `QUORUM_TIMEOUT`, or an empty string if the reason is unspecified. */
export function reasonText(reason: ErrorReason): string {
  return reasonNames.get(reason) ?? '';
}

const reasonNames: ReadonlyMap<number, string> = new Map(
  Object.entries(ErrorReason)
    .filter(([, value]) => value > 0)
    .map(([name, value]) => [value, name.replace('ERROR_REASON_', '')]),
);
