/**
 * Interprets failed calls, using the server's `grpc-status-details-bin` if there is one. A write is reported as NOT APPLIED only
 * when that is certain.
 */

import { ErrorDetail, errorReasonToJSON, type ItemStatus, WriteOutcome } from '../../gen/kindred/v1/types.ts';
import { errorDetailOf } from '../../grpc-server/error-detail.ts';
import { codeText } from '../../grpc-server/status-code.ts';
import { connectionText } from '../../peer-link/connection-text.ts';
import { CLIENT_EXIT } from '../exit-code.ts';
import { durationMsOf } from '../output/duration-text.ts';
import { RESPONSE_BYTES_MAX } from './call-response.ts';
import type { CallError } from './node-connection.ts';

export type Outcome = 'not-a-write' | 'not-applied' | 'unknown';

const finalCodes: readonly string[] = [
  'INVALID_ARGUMENT',
  'NOT_FOUND',
  'UNIMPLEMENTED',
  'FAILED_PRECONDITION',
];
const transientCodes: readonly string[] = [
  'UNAVAILABLE',
  'ABORTED',
  'DEADLINE_EXCEEDED',
  'RESOURCE_EXHAUSTED',
];
/** These reasons can come with a transient code, but waiting doesn't resolve them. */
const permanentReasons: readonly string[] = ['TOO_LARGE', 'DISK_FULL'];

/** A failure that the CLI detects itself may omit the reason and the endpoint. */
type FailureFields = Pick<CallFailure, 'message' | 'code' | 'outcome'> &
  Partial<Pick<CallFailure, 'reason' | 'endpoint' | 'detail' | 'proxyVariable' | 'failedStep'>>;

/** The fields match the JSON output `{"error": ...}`, which is documented and stable. */
export class CallFailure extends Error {
  override readonly name = 'CallFailure';
  /** The name of the gRPC code, such as `UNAVAILABLE`. */
  readonly code: string;
  /** The ErrorReason without its prefix. It is `CONNECTION` if no server responded, and empty if the server gave no reason. */
  readonly reason: string;
  readonly outcome: Outcome;
  readonly endpoint: string;
  readonly detail: ErrorDetail | undefined;
  /** The environment variable that configured the call's HTTP proxy. Undefined if a node responded or there was no proxy. */
  readonly proxyVariable: string | undefined;
  /** `cluster-choice` means that no cluster has a majority of the endpoints. */
  readonly failedStep: CallError['failedStep'] | 'cluster-choice';
  /** True if the node rejected the token and the token file has been rotated since the call began. */
  hasNewToken = false;

  constructor(fields: FailureFields, options?: ErrorOptions) {
    super(fields.message, options);
    this.code = fields.code;
    this.reason = fields.reason ?? '';
    this.outcome = fields.outcome;
    this.endpoint = fields.endpoint ?? '';
    this.detail = fields.detail;
    this.proxyVariable = fields.proxyVariable;
    this.failedStep = fields.failedStep;
  }

  /** Returns this failure with an unknown outcome, for a write that an earlier attempt may have applied. */
  afterUnknown(): CallFailure {
    if (this.outcome !== 'not-applied') return this;
    return new CallFailure({ ...this, message: this.message, outcome: 'unknown' }, { cause: this });
  }

  /** True if the outcome also covers earlier attempts with the same request ID. See grpc-server/retry-outcome.ts. */
  get isFinal(): boolean {
    return finalCodes.includes(this.code) || (this.reason === 'TOO_LARGE' && this.detail?.field !== '');
  }

  /** True if another attempt may succeed: no server responded, the node is draining, or there is a new token to send. */
  get isEndpointSpecific(): boolean {
    return this.reason === 'CONNECTION' || this.reason === 'NODE_DRAINING' || this.hasNewToken;
  }

  /** True if the replica that got a forwarded write has stopped, and the write may be resent. Shards forward most writes. */
  get wasLostInForwarding(): boolean {
    const { reason, outcome, detail } = this;
    return (
      reason === 'REPLICA_FAILURE' && outcome === 'unknown' && detail?.answered === 0 && detail.safeToRetry
    );
  }

  /** True if the failure may go away with time, so a long-running command should retry. */
  get isTransient(): boolean {
    const { code, reason } = this;
    // Without a reason, these codes mean that a proxy or a node reset the stream.
    const wasReset = reason === '' && (code === 'INTERNAL' || code === 'CANCELLED');
    return (
      this.hasNewToken || wasReset || (transientCodes.includes(code) && !permanentReasons.includes(reason))
    );
  }

  /** True if the connection failed because of a misconfiguration that the user must fix, such as a bad certificate or clock. */
  get isMistake(): boolean {
    return this.failedStep === 'tls';
  }

  /** How long the node asks the client to wait before a retry. */
  get retryAfterMs(): number | undefined {
    return durationMsOf(this.detail?.retryAfter);
  }

  /** How long to wait if a rate quota has rejected the call. Undefined for any other failure. */
  get quotaWaitMs(): number | undefined {
    return this.detail?.remedy === 'wait-for-quota' ? this.retryAfterMs : undefined;
  }

  get exitCode(): number {
    if (this.outcome === 'unknown') return CLIENT_EXIT.unknown;
    return this.reason === 'CONFLICT' ? CLIENT_EXIT.conflict : CLIENT_EXIT.failed;
  }
}

/** A `catch` handler that turns a failed call into a value. Any other error is a bug, and is rethrown. */
export function asFailure(error: unknown): CallFailure {
  if (error instanceof CallFailure) return error;
  throw error;
}

export function callFailure(
  error: CallError,
  call: { readonly endpoint: string; readonly writes: boolean },
): CallFailure {
  const { code, message, proxy } = error;
  const detail = errorDetailOf(error.status);
  if (detail !== undefined) return detailed(message, code, detail, call.endpoint, error);
  // Detect a request that gRPC rejected as too large before the node saw it. An oversized response causes the same error, but in
  // that case the message mentions this client's own size limit.
  const tooLarge =
    code === 'RESOURCE_EXHAUSTED' &&
    /^Received message (larger than max|that decompresses to a size larger than)/.test(message) &&
    !message.includes(` vs ${RESPONSE_BYTES_MAX})`);
  // An error without a detail didn't come from a Kindred node. Report "not applied" only if the request was certainly not executed.
  const notApplied = !error.sent || tooLarge || code === 'INVALID_ARGUMENT' || code === 'UNIMPLEMENTED';
  const through = proxy === undefined ? '' : ` (through the proxy ${proxy.address} from $${proxy.variable})`;
  return new CallFailure(
    {
      message: `${connectionText(message)}${through}`,
      proxyVariable: proxy?.variable,
      failedStep: error.failedStep,
      code,
      reason: code === 'UNAVAILABLE' ? 'CONNECTION' : tooLarge ? 'TOO_LARGE' : '',
      outcome: !call.writes ? 'not-a-write' : notApplied ? 'not-applied' : 'unknown',
      endpoint: call.endpoint,
    },
    { cause: error },
  );
}

export function itemFailure(status: ItemStatus, endpoint: string): CallFailure {
  return detailed(status.message, codeText(status.code), status.detail ?? ErrorDetail.create(), endpoint);
}

function detailed(
  message: string,
  code: string,
  detail: ErrorDetail,
  endpoint: string,
  cause?: Error,
): CallFailure {
  const outcome =
    detail.writeOutcome === WriteOutcome.WRITE_OUTCOME_UNKNOWN
      ? 'unknown'
      : detail.writeOutcome === WriteOutcome.WRITE_OUTCOME_NOT_APPLIED
        ? 'not-applied'
        : 'not-a-write';
  return new CallFailure({ message, code, reason: reasonName(detail), outcome, endpoint, detail }, { cause });
}

export function reasonName({ reason }: Pick<ErrorDetail, 'reason'>): string {
  return errorReasonToJSON(reason).replace(/^ERROR_REASON_/, '');
}
