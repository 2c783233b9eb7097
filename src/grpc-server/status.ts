/**
 * The error contract: the gRPC status and the ErrorDetail of each failure. `failure-status.ts` has the table, and
 * `docs/reference/errors.md` is the same table for users.
 *
 * Service configurations, proxies and people retry UNAVAILABLE, so it is used only if nothing was applied. If something may have
 * been applied, the code is DEADLINE_EXCEEDED or ABORTED (INTERNAL for a defect).
 */

import { Metadata, type StatusObject, status } from '@grpc/grpc-js';
import type { VersionedRecord } from '../core/causality/record.ts';
import { type Failure, OperationError, type ReplicaFailureReason } from '../core/coordinator/failure.ts';
import { Status } from '../gen/google/rpc/status.ts';
import {
  ErrorDetail,
  ErrorReason,
  type ItemStatus,
  WriteOutcome as WireOutcome,
} from '../gen/kindred/v1/types.ts';
import { boundedMessage } from './bounded-message.ts';
import { advice, type FailedOperation, failureStatusOf } from './failure-status.ts';
import { durationOfMs } from './protobuf-time.ts';

/** The operation that failed, as far as its status depends on it. */
export interface Attempt extends FailedOperation {
  /** The client's gRPC library had sent the operation before, by itself. What the earlier attempt did is not known. */
  readonly isRetry: boolean;
  /** The failure ends a stream. Other operations on it may have been applied, but the client will not get their results. */
  readonly endsOthers?: boolean;
  /** The version of the layout in use. 0: the failure has nothing to do with the layout. */
  readonly layoutVersion: number;
  /** Makes a token for what the key holds, for failures that the client can resolve. */
  readonly encodeContext: ((record: VersionedRecord | undefined) => Uint8Array) | undefined;
}

/** A failure in its final form, on its way through a service to the client. */
export class StatusError extends Error {
  override readonly name = 'StatusError';
  readonly item: ItemStatus;
  constructor(item: ItemStatus) {
    super(item.message);
    this.item = item;
  }
}

/** The status of a failure for one operation. */
export function itemStatusOf(failure: Failure, attempt: Attempt): ItemStatus {
  const own = ownStatusOf(failure, attempt);
  // Bytes that are no valid message are refused by every node, so the earlier attempts were refused too.
  const isUnreadable = failure.kind === 'invalid' && failure.field === 'message';
  return withDoubt(own, isUnreadable ? { ...attempt, isRetry: false } : attempt);
}

/**
 * A gRPC library that repeats a call tells its user only about the last attempt. So the outcome of a repeated write is unknown
 * even if this attempt certainly did nothing. An earlier attempt may have reached a node that was not draining or full, or that
 * has another configuration. Or it may have made the very version that this attempt met (KEY_EXISTS, CONFLICT). A replica that
 * does not know the request id proves nothing, because it may not have received the write yet. Likewise, the status of a stream
 * is all that its client learns about operations without a result.
 */
function withDoubt(item: ItemStatus, attempt: Attempt): ItemStatus {
  const { code, message, detail } = item;
  const { isRetry, endsOthers } = attempt;
  if (!isRetry && endsOthers !== true) return item;
  if (detail?.writeOutcome !== WireOutcome.WRITE_OUTCOME_NOT_APPLIED) return item;
  return {
    code: code === status.DEADLINE_EXCEEDED ? code : status.ABORTED,
    message: isRetry
      ? `your gRPC client sent this write again by itself, and this attempt did nothing: ${message}. Of all its attempts: ${advice('unknown', attempt)}`
      : `${message}. This ended the stream, and operations on it that have no result may have been applied: send those with a request_id again, and read the keys of the others`,
    detail: {
      ...detail,
      writeOutcome: WireOutcome.WRITE_OUTCOME_UNKNOWN,
      safeToRetry: attempt.hasRequestId,
    },
  };
}

/**
 * The status of a request that was not read, because it is longer than any message may be or breaks a rule of gRPC. `code` and
 * `message` are those of grpc-js.
 */
export function itemStatusOfUnread(code: status, message: string, attempt: Attempt): ItemStatus {
  const reason = code === status.RESOURCE_EXHAUSTED ? 'too-large' : 'invalid-request';
  const own = ownStatusOf({ kind: 'invalid', reason, field: 'message', problem: message }, attempt);
  return withDoubt({ ...own, code, message }, attempt);
}

/** The status of this attempt, as if there were no other. */
function ownStatusOf(failure: Failure, attempt: Attempt): ItemStatus {
  const told = failureStatusOf(failure, attempt);
  const isWrite = attempt.kind === 'write';
  const unknown = isWrite && told.outcome === 'unknown';
  const detail: ErrorDetail = {
    reason: told.reason,
    writeOutcome: isWrite
      ? unknown
        ? WireOutcome.WRITE_OUTCOME_UNKNOWN
        : WireOutcome.WRITE_OUTCOME_NOT_APPLIED
      : WireOutcome.WRITE_OUTCOME_UNSPECIFIED,
    safeToRetry: !unknown || attempt.hasRequestId,
    retryAfter: told.retryAfterMs === undefined ? undefined : durationOfMs(told.retryAfterMs),
    required: 'required' in failure ? failure.required : 0,
    alive: 'alive' in failure ? failure.alive : 0,
    answered: 'answered' in failure ? failure.answered : 0,
    failures:
      'failures' in failure
        ? failure.failures.map(({ node, reason }) => ({ nodeId: node, reason: replicaReasons[reason] }))
        : [],
    topologyEpoch: attempt.layoutVersion,
    context:
      'record' in failure && attempt.encodeContext !== undefined
        ? attempt.encodeContext(failure.record)
        : noBytes,
    field: fieldOf(failure),
  };
  return { code: told.code, message: told.message, detail };
}

const noBytes = new Uint8Array(0);

function fieldOf(failure: Failure): string {
  if (failure.kind === 'permission-denied') return failure.permission;
  return failure.kind === 'invalid' ? failure.field : '';
}

const replicaReasons: Readonly<Record<ReplicaFailureReason, ErrorReason>> = {
  'not-sent': ErrorReason.ERROR_REASON_REPLICA_FAILURE,
  lost: ErrorReason.ERROR_REASON_REPLICA_FAILURE,
  'timed-out': ErrorReason.ERROR_REASON_QUORUM_TIMEOUT,
  overloaded: ErrorReason.ERROR_REASON_NODE_OVERLOADED,
  'storage-failed': ErrorReason.ERROR_REASON_STORAGE_FAILED,
  'record-damaged': ErrorReason.ERROR_REASON_STORAGE_FAILED,
  'not-synced': ErrorReason.ERROR_REASON_REPLICA_FAILURE,
  refused: ErrorReason.ERROR_REASON_REPLICA_FAILURE,
  outdated: ErrorReason.ERROR_REASON_REPLICA_FAILURE,
  'wrong-layout': ErrorReason.ERROR_REASON_REPLICA_FAILURE,
};

/** Logs what went wrong, and returns the id that the client is told instead. */
export type ReportIncident = (error: unknown) => string;

/** The status for any thrown error. An error that is not part of the contract is a defect, and its text stays in the log. */
export function itemStatusOfError(
  error: unknown,
  attempt: Attempt,
  reportIncident: ReportIncident,
): ItemStatus {
  // Another node carried out this attempt and does not know about the earlier ones.
  if (error instanceof StatusError) return withDoubt(error.item, attempt);
  if (error instanceof OperationError) return itemStatusOf(error.failure, attempt);
  const unknown = attempt.kind === 'write';
  return {
    code: status.INTERNAL,
    message: `internal error ${reportIncident(error)}: the log of the node says more under this id`,
    detail: {
      reason: ErrorReason.ERROR_REASON_UNSPECIFIED,
      writeOutcome: unknown ? WireOutcome.WRITE_OUTCOME_UNKNOWN : WireOutcome.WRITE_OUTCOME_UNSPECIFIED,
      safeToRetry: !unknown || attempt.hasRequestId,
      retryAfter: undefined,
      required: 0,
      alive: 0,
      answered: 0,
      failures: [],
      topologyEpoch: attempt.layoutVersion,
      context: noBytes,
      field: '',
    },
  };
}

/** The trailer that carries the detail, as google.rpc.Status. */
export const detailsTrailer = 'grpc-status-details-bin';
/**
 * The trailer that tells a gRPC library with a retry policy how long to wait before it repeats the call, in milliseconds. A negative
 * number forbids it to repeat the call (gRFC A6).
 */
export const pushbackTrailer = 'grpc-retry-pushback-ms';
/** Forbids the library to repeat the call. */
export const neverRepeat = '-1';

const errorDetailType = 'type.googleapis.com/kindred.v1.ErrorDetail';

/**
 * What grpc-js sends at the end of a call that failed. `isRepeatable` is false for a call that the server does not begin again when a
 * gRPC library repeats it: a write without a request id.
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
    const pushback = isRepeatable && !finalCodes.has(code) ? pushbackOf(detail) : neverRepeat;
    if (pushback !== undefined) metadata.set(pushbackTrailer, pushback);
  }
  return { code, details, metadata };
}

/** `undefined`: the library decides when to repeat the call. */
function pushbackOf({ reason, writeOutcome, safeToRetry, retryAfter }: ErrorDetail): string | undefined {
  if (!safeToRetry || finalReasons.has(reason)) return neverRepeat;
  // What this attempt found in the key may be the result of an earlier attempt. A replica that knows the request id then gives
  // the same answer as before.
  const inDoubt = writeOutcome === WireOutcome.WRITE_OUTCOME_UNKNOWN;
  if (keyReasons.has(reason) && !inDoubt) return neverRepeat;
  if (retryAfter === undefined) return undefined;
  return String(Math.ceil(retryAfter.seconds * 1000 + retryAfter.nanos / 1_000_000));
}

/** The same holds for these until somebody changes the caller's credentials or permissions. */
const finalCodes: ReadonlySet<number> = new Set([status.UNAUTHENTICATED, status.PERMISSION_DENIED]);
/** Every node refuses the same request in the same way again. */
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
/** What the key holds forbids the request until somebody changes the key. */
const keyReasons: ReadonlySet<ErrorReason> = new Set([
  ErrorReason.ERROR_REASON_CONFLICT,
  ErrorReason.ERROR_REASON_KEY_EXISTS,
  ErrorReason.ERROR_REASON_TYPE_MISMATCH,
  ErrorReason.ERROR_REASON_TOO_MANY_SIBLINGS,
]);

/**
 * The client's side: reads the ErrorDetail in the trailer `grpc-status-details-bin`. `undefined`: there is none, so the status
 * comes from gRPC itself or from a proxy, and the outcome of a write is unknown.
 */
export function errorDetailOf(trailer: Uint8Array | undefined): ErrorDetail | undefined {
  if (trailer === undefined) return undefined;
  try {
    const packed = Status.decode(trailer).details.find((any) => any.typeUrl === errorDetailType);
    return packed === undefined ? undefined : ErrorDetail.decode(packed.value);
  } catch {
    return undefined; // made by somebody else
  }
}

/** `QUORUM_TIMEOUT` for the reason of a detail, and an empty text for none. This is the `reason` label of metrics. */
export function reasonText(reason: ErrorReason): string {
  return reasonNames.get(reason) ?? '';
}

const reasonNames: ReadonlyMap<number, string> = new Map(
  Object.entries(ErrorReason)
    .filter(([, value]) => value > 0)
    .map(([name, value]) => [value, name.replace('ERROR_REASON_', '')]),
);
