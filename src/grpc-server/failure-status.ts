/**
 * The table of the error contract: the gRPC code, reason and outcome of each failure, and the advice in its message.
 * `docs/reference/errors.md` has the same table for users.
 */

import { status } from '@grpc/grpc-js';
import type { Failure, WriteOutcome } from '../core/coordinator/failure.ts';
import { ErrorReason } from '../gen/kindred/v1/types.ts';

/** The operation that failed, as far as the message depends on it. */
export interface FailedOperation {
  readonly kind: 'read' | 'write';
  /** Whether a write may be sent again without a second effect. */
  readonly hasRequestId: boolean;
  /** It merges an exported record, which may always be sent again. */
  readonly isImport?: boolean;
}

/** What a client is told of a failure. */
export interface FailureStatus {
  readonly code: status;
  readonly reason: ErrorReason;
  readonly outcome: WriteOutcome;
  readonly message: string;
  readonly retryAfterMs?: number;
}

/** What a client is told of this failure, as if the operation had been sent only once. */
export function failureStatusOf<K extends Failure['kind']>(
  failure: Failure & { readonly kind: K },
  operation: FailedOperation,
): FailureStatus {
  return statuses[failure.kind](failure, operation);
}

const statuses: {
  readonly [K in Failure['kind']]: (
    failure: Failure & { readonly kind: K },
    operation: FailedOperation,
  ) => FailureStatus;
} = {
  invalid: (failure) => {
    const message = `${failure.field}: ${failure.problem}`;
    const { reason } = failure;
    if (reason === 'too-large' && isResource(failure.field)) {
      return notApplied(status.RESOURCE_EXHAUSTED, ErrorReason.ERROR_REASON_TOO_LARGE, message);
    }
    return notApplied(status.INVALID_ARGUMENT, invalidReasons[reason], message);
  },
  'bucket-unknown': (failure) =>
    notApplied(
      status.NOT_FOUND,
      ErrorReason.ERROR_REASON_BUCKET_UNKNOWN,
      `no bucket "${failure.bucket}": name one of ListBuckets, or create it with "kindred bucket create ${failure.bucket}"`,
    ),
  'not-enough-replicas': (failure) =>
    notApplied(
      status.UNAVAILABLE,
      ErrorReason.ERROR_REASON_NOT_ENOUGH_REPLICAS,
      `the level needs ${replicas(failure.required)}, ${failure.alive} of the key's are up; nothing was sent. ` +
        (failure.advice ??
          (failure.alive === 0
            ? 'Try again when a replica is up'
            : 'Try again later, or accept a weaker level')),
    ),
  'quorum-timeout': (failure, operation) => ({
    code: status.DEADLINE_EXCEEDED,
    reason: ErrorReason.ERROR_REASON_QUORUM_TIMEOUT,
    outcome: failure.outcome,
    message:
      `${failure.answered} of the ${failure.required} replicas needed answered in time. ` +
      advice(failure.outcome, operation, failure.isIdKept),
  }),
  'replica-failure': (failure, operation) => ({
    code: status.ABORTED,
    reason: ErrorReason.ERROR_REASON_REPLICA_FAILURE,
    outcome: failure.outcome,
    message:
      `${failure.answered} of the ${failure.required} replicas needed answered, and too many of the others failed. ` +
      advice(failure.outcome, operation),
  }),
  'context-not-reached': () =>
    notApplied(
      status.UNAVAILABLE,
      ErrorReason.ERROR_REASON_CONTEXT_NOT_REACHED,
      'no replica that answered has received all that the context covers, or too few answered to know what the write has to see. ' +
        'Try again, or read the key again',
    ),
  conflict: (failure) =>
    notApplied(
      status.FAILED_PRECONDITION,
      ErrorReason.ERROR_REASON_CONFLICT,
      `${failure.problem}. Read them, merge, and put with the context`,
    ),
  'key-exists': (failure) =>
    notApplied(
      status.FAILED_PRECONDITION,
      ErrorReason.ERROR_REASON_KEY_EXISTS,
      `${failure.problem}. Put with the context of this error to replace it`,
    ),
  'type-mismatch': (failure) =>
    notApplied(status.FAILED_PRECONDITION, ErrorReason.ERROR_REASON_TYPE_MISMATCH, failure.problem),
  'too-many-siblings': (failure) =>
    notApplied(status.FAILED_PRECONDITION, ErrorReason.ERROR_REASON_TOO_MANY_SIBLINGS, failure.problem),
  'bucket-full': ({ bucket }) =>
    notApplied(
      status.RESOURCE_EXHAUSTED,
      ErrorReason.ERROR_REASON_TOO_LARGE,
      `bucket "${bucket}" holds as many bytes as its quota allows. Delete keys, or have the quota raised (kindred access quota ${bucket} --stored-bytes BYTES)`,
    ),
  overloaded: (failure) => ({
    code: status.RESOURCE_EXHAUSTED,
    reason: ErrorReason.ERROR_REASON_NODE_OVERLOADED,
    outcome: 'not-applied',
    message: `${failure.problem}. Try again after ${Math.ceil(failure.retryAfterMs)} ms, or ask another node`,
    retryAfterMs: failure.retryAfterMs,
  }),
  draining: () =>
    notApplied(
      status.UNAVAILABLE,
      ErrorReason.ERROR_REASON_NODE_DRAINING,
      'the node is shutting down, or ends an old connection; nothing was done. Ask again, or another node',
    ),
  unauthenticated: ({ problem }) =>
    notApplied(status.UNAUTHENTICATED, ErrorReason.ERROR_REASON_UNSPECIFIED, problem),
  'permission-denied': ({ identity, permission }) =>
    notApplied(
      status.PERMISSION_DENIED,
      ErrorReason.ERROR_REASON_UNSPECIFIED,
      `${identity} lacks the permission ${permission}, or has it for other keys only. Ask an administrator for a role with it`,
    ),
  'storage-failed': (failure, operation) => {
    const unknown = operation.kind === 'write' && failure.outcome === 'unknown';
    return {
      code: unknown ? status.ABORTED : status.UNAVAILABLE,
      reason: ErrorReason.ERROR_REASON_STORAGE_FAILED,
      outcome: failure.outcome,
      message: `${failure.problem}. ${unknown ? advice('unknown', operation) : 'Ask another node'}`,
    };
  },
  'disk-full': (failure, operation) => {
    const unknown = operation.kind === 'write' && failure.outcome === 'unknown';
    return {
      code: unknown ? status.ABORTED : status.RESOURCE_EXHAUSTED,
      reason: ErrorReason.ERROR_REASON_DISK_FULL,
      outcome: failure.outcome,
      message: `${failure.problem}. ${unknown ? advice('unknown', operation) : 'Free space on the node, or ask another'}`,
    };
  },
  contention: (_failure, operation) => ({
    code: status.ABORTED,
    reason: ErrorReason.ERROR_REASON_CONTENTION,
    outcome: 'unknown',
    message: `another node took the lead of the key while the write was under way. ${advice('unknown', operation)}`,
  }),
  'request-forgotten': () => ({
    code: status.ABORTED,
    reason: ErrorReason.ERROR_REASON_REQUEST_FORGOTTEN,
    outcome: 'unknown',
    message:
      'this attempt did nothing. The key was written since, and nobody remembers whether an earlier attempt was part of that: read the key',
  }),
  'writer-expired': ({ outcome }) => ({
    code: outcome === 'unknown' ? status.ABORTED : status.FAILED_PRECONDITION,
    reason: ErrorReason.ERROR_REASON_WRITER_EXPIRED,
    outcome,
    message:
      'the counter does not know this writer_id, so this attempt added nothing. Ask for a new one, and begin again at 0' +
      (outcome === 'unknown' ? '. An earlier attempt may have been counted: read the key' : ''),
  }),
  'operation-unknown': (failure) =>
    notApplied(
      status.NOT_FOUND,
      ErrorReason.ERROR_REASON_OPERATION_UNKNOWN,
      `${failure.node} knows no such operation: it remembers the last 100 since its start`,
    ),
  'operation-running': (failure) =>
    notApplied(
      status.FAILED_PRECONDITION,
      ErrorReason.ERROR_REASON_OPERATION_RUNNING,
      `${failure.problem}. Wait for it, or cancel it`,
    ),
  'change-refused': ({ cause, problem }, operation) => {
    if (cause === 'request') {
      return notApplied(status.INVALID_ARGUMENT, ErrorReason.ERROR_REASON_INVALID_REQUEST, problem);
    }
    const reason = ErrorReason.ERROR_REASON_UNSPECIFIED;
    if (cause === 'state') return notApplied(status.FAILED_PRECONDITION, reason, problem);
    if (operation.kind === 'read') return notApplied(status.UNAVAILABLE, reason, problem);
    return { code: status.ABORTED, reason, outcome: 'unknown', message: problem };
  },
  'not-ready': ({ problem }) =>
    notApplied(status.FAILED_PRECONDITION, ErrorReason.ERROR_REASON_NOT_READY, problem),
  expired: (failure, operation) => ({
    code: status.DEADLINE_EXCEEDED,
    reason: ErrorReason.ERROR_REASON_QUORUM_TIMEOUT,
    outcome: failure.outcome,
    message: `the deadline passed before the operation could finish. ${advice(failure.outcome, operation)}`,
  }),
  'retried-without-id': (_failure, _operation) => ({
    code: status.ABORTED,
    reason: ErrorReason.ERROR_REASON_RETRY_UNSAFE,
    outcome: 'unknown',
    message:
      'your gRPC client sent this write again by itself, and it has no request_id: the first attempt may have been ' +
      'applied. Set options.request_id, or turn off the retry policy for writes',
  }),
};

/**
 * Whether the limit of a field belongs to this node's resources, and not to the request alone. This is true for the stored record
 * and for the headers.
 */
function isResource(field: string): boolean {
  // The field of a batch item comes after the item's own path.
  return field === 'metadata' || field === 'record' || field.endsWith('.record');
}

const invalidReasons: Readonly<
  Record<Extract<Failure, { readonly kind: 'invalid' }>['reason'], ErrorReason>
> = {
  'invalid-request': ErrorReason.ERROR_REASON_INVALID_REQUEST,
  'context-invalid': ErrorReason.ERROR_REASON_CONTEXT_INVALID,
  'resume-invalid': ErrorReason.ERROR_REASON_RESUME_INVALID,
  'too-large': ErrorReason.ERROR_REASON_TOO_LARGE,
  'request-id-reused': ErrorReason.ERROR_REASON_REQUEST_ID_REUSED,
};

function notApplied(code: status, reason: ErrorReason, message: string): FailureStatus {
  return { code, reason, outcome: 'not-applied', message };
}

function replicas(count: number): string {
  return count === 1 ? '1 replica' : `${count} replicas`;
}

/** What to do after a failure with this outcome. `isIdKept`: see `Failure`. */
export function advice(outcome: WriteOutcome, operation: FailedOperation, isIdKept = true): string {
  if (operation.kind === 'read') return 'Try again, or accept a weaker level';
  if (outcome !== 'unknown') return 'The write was not applied: try again';
  if (operation.isImport === true) return 'Some replicas may have merged the record: import it again';
  if (!operation.hasRequestId)
    return 'The write may have been applied: read the key before you send it again, and give writes a request_id';
  const again = 'The write may have been applied: send it again with the same request_id';
  return isIdKept ? `${again}, or ask GetWriteOutcome` : again;
}
