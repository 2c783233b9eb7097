/** Maps each failure to its gRPC code, reason, write outcome and message. Keep `docs/reference/errors.md` in sync. */

import { status } from '@grpc/grpc-js';
import type { Failure, WriteOutcome } from '../core/failure.ts';
import type { Remedy } from '../core/released-messages.ts';
import { shellWord } from '../core/shell-words.ts';
import { ErrorReason } from '../gen/kindred/v1/types.ts';

export interface FailedOperation {
  readonly kind: 'read' | 'write';
  /** True if the write can be retried without being applied twice. */
  readonly hasRequestId: boolean;
  /** True for the merge of an exported record, which is always safe to retry. */
  readonly isImport?: boolean;
}

export interface FailureStatus {
  readonly code: status;
  readonly reason: ErrorReason;
  readonly outcome: WriteOutcome;
  readonly message: string;
  readonly retryAfterMs?: number;
}

/** Returns the status to report for a failure, assuming that the operation was sent only once. */
export function failureStatusOf<K extends Failure['kind']>(
  failure: Failure & { readonly kind: K },
  operation: FailedOperation,
): FailureStatus {
  return statuses[failure.kind](failure, operation);
}

/** Returns the advice for programs, if the failure's reason has several remedies. */
export function remedyOf(failure: Failure): Remedy | undefined {
  switch (failure.kind) {
    case 'invalid':
      return failure.remedy;
    case 'not-enough-replicas':
      if (failure.region !== undefined) return failure.needsEveryRegion ? 'wait' : 'use-other-region';
      return failure.advice === undefined && failure.alive > 0 ? 'use-weaker-level' : 'wait';
    case 'overloaded':
      if (failure.isQuota === true) return 'wait-for-quota';
      return failure.advice === undefined ? 'use-other-node' : 'wait';
    case 'no-cluster':
      return 'wait';
    case 'conflict': {
      const { versions = [], state } = failure.record ?? {};
      // A deletion is not a sibling of a CRDT, because the merged state already reflects it.
      const hasSiblings =
        state === undefined ? versions.length > 1 : versions.some(({ value }) => value !== undefined);
      return hasSiblings ? 'resolve-siblings' : 'read-again';
    }
    default:
      return undefined;
  }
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
      failure.endsWatch
        ? `bucket "${failure.bucket}" was deleted, so the watch has ended`
        : `no bucket "${failure.bucket}": call ListBuckets to see the existing buckets, or create it with \`kindred bucket create ${shellWord(failure.bucket)}\` (for locks and conditions, add --set conflict_policy=linearizable)`,
    ),
  'not-enough-replicas': (failure) =>
    notApplied(
      status.UNAVAILABLE,
      ErrorReason.ERROR_REASON_NOT_ENOUGH_REPLICAS,
      (failure.isStream === true
        ? `not enough replicas: this node reaches only ${failure.alive} of the ${replicas(failure.required)}${inRegion(failure)} that a quorum needs. `
        : `not enough replicas: the consistency level requires ${replicas(failure.required)}${inRegion(failure)}, but the key has ${failure.alive} available${failure.region === undefined ? '' : ' there'}; the request was not executed. `) +
        (failure.advice ??
          (failure.alive === 0 ? 'Retry when a replica is available' : 'Retry later, or use a weaker level')),
    ),
  'quorum-timeout': (failure, operation) => ({
    code: status.DEADLINE_EXCEEDED,
    reason: ErrorReason.ERROR_REASON_QUORUM_TIMEOUT,
    outcome: failure.outcome,
    message:
      `timed out waiting for replicas: ${failure.answered} of ${failure.required} required replicas${inRegion(failure)} responded before the deadline. ` +
      advice(failure.outcome, operation, failure.isIdKept),
  }),
  'replica-failure': (failure, operation) => ({
    code: status.ABORTED,
    reason: ErrorReason.ERROR_REASON_REPLICA_FAILURE,
    outcome: failure.outcome,
    message:
      `too many replicas failed: ${failure.answered} of ${failure.required} required replicas${inRegion(failure)} responded. ` +
      failure.failures
        .map(({ node, reason }) => {
          if (reason === 'disk-full') return `The disk of ${node} is almost full. `;
          if (reason !== 'syncing') return '';
          return `${node} has a new data directory and has not synced with the other replicas yet. `;
        })
        .join('') +
      advice(failure.outcome, operation),
  }),
  'context-not-reached': () =>
    notApplied(
      status.UNAVAILABLE,
      ErrorReason.ERROR_REASON_CONTEXT_NOT_REACHED,
      'the replicas that responded have not caught up with the context, or too few responded to determine which versions the write must see or whether its value has expired; ' +
        'the request was not executed. Retry, or read the key again',
    ),
  conflict: (failure) =>
    notApplied(
      status.FAILED_PRECONDITION,
      ErrorReason.ERROR_REASON_CONFLICT,
      `${failure.problem}. ${failure.advice ?? 'Read the key, merge its versions, and put the result with the context from that read'}`,
    ),
  'key-exists': (failure) =>
    notApplied(
      status.FAILED_PRECONDITION,
      ErrorReason.ERROR_REASON_KEY_EXISTS,
      `${failure.problem}. The write was not applied. To replace the value, put it with the context from this error`,
    ),
  'type-mismatch': (failure) =>
    notApplied(status.FAILED_PRECONDITION, ErrorReason.ERROR_REASON_TYPE_MISMATCH, failure.problem),
  'too-many-siblings': (failure) =>
    notApplied(status.FAILED_PRECONDITION, ErrorReason.ERROR_REASON_TOO_MANY_SIBLINGS, failure.problem),
  'bucket-full': ({ bucket }) =>
    notApplied(
      status.RESOURCE_EXHAUSTED,
      ErrorReason.ERROR_REASON_TOO_LARGE,
      `bucket "${bucket}" has reached its storage quota; the write was not applied. Delete keys, or ask an administrator to raise the quota (kindred access quota ${shellWord(bucket)} --stored-bytes BYTES)`,
    ),
  overloaded: (failure) => ({
    code: status.RESOURCE_EXHAUSTED,
    reason: ErrorReason.ERROR_REASON_NODE_OVERLOADED,
    outcome: 'not-applied',
    message: `${failure.problem}. Retry after ${Math.ceil(failure.retryAfterMs)} ms, or ${failure.advice ?? 'use another node'}`,
    retryAfterMs: failure.retryAfterMs,
  }),
  late: () =>
    notApplied(
      status.UNAVAILABLE,
      ErrorReason.ERROR_REASON_LATE_WRITE,
      'the write could not start in time, because a node was slow or paused, or because its clock differs. This attempt was not applied and is safe to retry',
    ),
  draining: () =>
    notApplied(
      status.UNAVAILABLE,
      ErrorReason.ERROR_REASON_NODE_DRAINING,
      'the node is shutting down or closing an old connection; the request was not executed. Retry, or use another node',
    ),
  // Released clients handle this reason by moving to another node, and a new reason would break exhaustive matches.
  misdirected: () =>
    notApplied(
      status.UNAVAILABLE,
      ErrorReason.ERROR_REASON_NODE_DRAINING,
      'the kindred-identity header names a different node; the request was not executed. Use another node',
    ),
  // These four have the same reason as `misdirected`, so that clients move to another node.
  'other-cluster': ({ uid }) =>
    notApplied(
      status.UNAVAILABLE,
      ErrorReason.ERROR_REASON_NODE_DRAINING,
      `the node belongs to cluster ${uid}, but the kindred-cluster header names a different cluster; the request was not executed. Use another node`,
    ),
  'no-cluster': ({ problem }) =>
    notApplied(status.UNAVAILABLE, ErrorReason.ERROR_REASON_NODE_DRAINING, problem),
  'stale-map': ({ problem }) =>
    notApplied(
      status.UNAVAILABLE,
      ErrorReason.ERROR_REASON_NODE_DRAINING,
      `${problem}; the request was not executed. Retry, or use another node`,
    ),
  'time-in-doubt': () =>
    notApplied(
      status.UNAVAILABLE,
      ErrorReason.ERROR_REASON_NODE_DRAINING,
      "the node can't tell which values have expired, because no majority of the clocks confirms its time; the request was not executed. Retry, or use another node. If this lasts, start the nodes that are down, or correct the clock that `kindred status` reports",
    ),
  unauthenticated: ({ problem }) =>
    notApplied(status.UNAUTHENTICATED, ErrorReason.ERROR_REASON_UNSPECIFIED, problem),
  'permission-denied': ({ identity, permission }) =>
    notApplied(
      status.PERMISSION_DENIED,
      ErrorReason.ERROR_REASON_UNSPECIFIED,
      `${identity} lacks the permission ${permission}, or has it only for other keys. Ask an administrator for a role that grants it`,
    ),
  'storage-failed': (failure, operation) => {
    const unknown = operation.kind === 'write' && failure.outcome === 'unknown';
    return {
      code: unknown ? status.ABORTED : status.UNAVAILABLE,
      reason: ErrorReason.ERROR_REASON_STORAGE_FAILED,
      outcome: failure.outcome,
      message: `${failure.problem}. ${unknown ? advice('unknown', operation) : 'Retry on another node'}`,
    };
  },
  'disk-full': (failure, operation) => {
    const unknown = operation.kind === 'write' && failure.outcome === 'unknown';
    return {
      code: unknown ? status.ABORTED : status.RESOURCE_EXHAUSTED,
      reason: ErrorReason.ERROR_REASON_DISK_FULL,
      outcome: failure.outcome,
      message: `${failure.problem}. ${unknown ? advice('unknown', operation) : 'Free up disk space on the node, or retry on another node'}`,
    };
  },
  contention: (_failure, operation) => ({
    code: status.ABORTED,
    reason: ErrorReason.ERROR_REASON_CONTENTION,
    outcome: 'unknown',
    message: `another node took the lead for this key while the write was in flight. ${advice('unknown', operation)}`,
  }),
  'request-forgotten': () => ({
    code: status.ABORTED,
    reason: ErrorReason.ERROR_REASON_REQUEST_FORGOTTEN,
    outcome: 'unknown',
    message:
      'this attempt was not applied, but an earlier one may have been. The key has been restored or written since, and its request history is too short to tell: read the key to check',
  }),
  'previous-forgotten': () => ({
    code: status.ABORTED,
    reason: ErrorReason.ERROR_REASON_REQUEST_FORGOTTEN,
    outcome: 'unknown',
    message:
      "the write was applied by an earlier attempt, but the state that it replaced is no longer known. Don't send it again. If the bucket keeps a history, look for the state there",
  }),
  'purge-unconfirmed': () => ({
    code: status.ABORTED,
    reason: ErrorReason.ERROR_REASON_REPLICA_FAILURE,
    outcome: 'unknown',
    message:
      'the purge was applied, but not every replica has confirmed it, so a read may still return an earlier value. ' +
      'When all replicas are up, purge the key again with a new request ID',
  }),
  'may-be-touched': (_failure, operation) => ({
    code: status.ABORTED,
    reason: ErrorReason.ERROR_REASON_REPLICA_FAILURE,
    outcome: 'unknown',
    message: `the replicas that responded have no live value, but an earlier attempt of this touch may have succeeded on another one. ${advice('unknown', operation)}`,
  }),
  'writer-expired': ({ outcome }) => ({
    code: outcome === 'unknown' ? status.ABORTED : status.FAILED_PRECONDITION,
    reason: ErrorReason.ERROR_REASON_WRITER_EXPIRED,
    outcome,
    message:
      'the counter does not recognize this writer_id, so this attempt added nothing. Request a new writer_id, and restart its total at 0' +
      (outcome === 'unknown' ? '. An earlier attempt may have been counted: read the key to check' : ''),
  }),
  'operation-unknown': (failure) =>
    notApplied(
      status.NOT_FOUND,
      ErrorReason.ERROR_REASON_OPERATION_UNKNOWN,
      `operation not found on ${failure.node}: a node keeps only the last 100 operations since it started`,
    ),
  'operation-running': (failure) =>
    notApplied(
      status.FAILED_PRECONDITION,
      ErrorReason.ERROR_REASON_OPERATION_RUNNING,
      `${failure.problem}. Wait for it to finish, or cancel it`,
    ),
  'change-rejected': ({ cause, problem, mayFollow }, operation) => {
    if (cause === 'request') {
      return notApplied(status.INVALID_ARGUMENT, ErrorReason.ERROR_REASON_INVALID_REQUEST, problem);
    }
    const reason = ErrorReason.ERROR_REASON_UNSPECIFIED;
    if (cause === 'state') return notApplied(status.FAILED_PRECONDITION, reason, problem);
    if (operation.kind === 'read' || mayFollow !== true)
      return notApplied(status.UNAVAILABLE, reason, problem);
    return { code: status.ABORTED, reason, outcome: 'unknown', message: problem };
  },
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
      'your gRPC client automatically retried a write that has no request_id. The retry was rejected, but the first attempt may have been ' +
      'applied. Set options.request_id, or disable the retry policy for writes',
  }),
};

/** Returns true if an oversized value in this field is reported as RESOURCE_EXHAUSTED instead of INVALID_ARGUMENT. */
function isResource(field: string): boolean {
  // In a batch, the field is prefixed with the item's path.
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

function inRegion({ region }: { readonly region?: string | undefined }): string {
  return region === undefined ? '' : ` in region ${region}`;
}

function replicas(count: number): string {
  return count === 1 ? '1 replica' : `${count} replicas`;
}

/** Returns the retry advice for a failure with this outcome. `isIdKept` is false if GetWriteOutcome can't find the request ID. */
export function advice(outcome: WriteOutcome, operation: FailedOperation, isIdKept = true): string {
  if (operation.kind === 'read') return 'Retry, or use a weaker level';
  if (outcome !== 'unknown') return 'The write was not applied and is safe to retry';
  if (operation.isImport === true) return 'Some replicas may have merged the record: import it again';
  if (!operation.hasRequestId)
    return 'The write may have been applied: read the key before you retry. To make retries safe, give writes a request_id';
  const again = 'The write may have been applied: retry it with the same request_id';
  return isIdKept ? `${again}, or call GetWriteOutcome` : again;
}
