/**
 * Failures of calls: what the server said in `grpc-status-details-bin`, or what can be concluded when it said nothing.
 * One rule above all: a write is called NOT APPLIED only when that is certain.
 */

import { Status } from '../../gen/google/rpc/status.ts';
import { ErrorDetail, errorReasonToJSON, type ItemStatus, WriteOutcome } from '../../gen/kindred/v1/types.ts';
import { codeText } from '../../grpc-server/status-code.ts';
import { connectionText } from '../../peer-link/connection-text.ts';
import { CLIENT_EXIT } from '../exit-code.ts';
import { durationMsOf } from '../output/duration-text.ts';
import { RESPONSE_BYTES_MAX } from './call-response.ts';
import type { CallError } from './node-connection.ts';

/** What is known about the write that a failed call asked for. */
export type Outcome = 'not-a-write' | 'not-applied' | 'unknown';

/** A call that failed. The fields are those of the JSON answer `{"error": ...}`, which is documented and stable. */
export class CallFailure extends Error {
  override readonly name = 'CallFailure';
  /** Name of the gRPC code: `UNAVAILABLE`. */
  readonly code: string;
  /** Name of the ErrorReason without its prefix; `CONNECTION` when no server answered, `` when it gave none. */
  readonly reason: string;
  readonly outcome: Outcome;
  readonly endpoint: string;
  readonly detail: ErrorDetail | undefined;
  /** The environment variable whose HTTP proxy carried the call. Undefined when a node answered, or there was no proxy. */
  readonly proxyVariable: string | undefined;
  /** The node rejected the token, but the token file has been rotated since the call began. */
  hasNewToken = false;

  constructor(
    fields: {
      readonly message: string;
      readonly code: string;
      readonly reason: string;
      readonly outcome: Outcome;
      readonly endpoint: string;
      readonly detail?: ErrorDetail | undefined;
      readonly proxyVariable?: string | undefined;
    },
    options?: ErrorOptions,
  ) {
    super(fields.message, options);
    this.code = fields.code;
    this.reason = fields.reason;
    this.outcome = fields.outcome;
    this.endpoint = fields.endpoint;
    this.detail = fields.detail;
    this.proxyVariable = fields.proxyVariable;
  }

  /** The same failure, of a write that an earlier attempt may have carried out. */
  afterUnknown(): CallFailure {
    if (this.outcome !== 'not-applied') return this;
    return new CallFailure({ ...this, message: this.message, outcome: 'unknown' }, { cause: this });
  }

  /** Whether another attempt may do better: no server responded, this one is going away, or there is a new token to send. */
  get isOfThisEndpoint(): boolean {
    return this.reason === 'CONNECTION' || this.reason === 'NODE_DRAINING' || this.hasNewToken;
  }

  /** Whether no connection will come about before somebody changes a certificate, a clock or the settings. */
  get isMistake(): boolean {
    return (
      this.reason === 'CONNECTION' &&
      /^the (certificate of the node|port speaks plain text)/.test(this.message)
    );
  }

  /** How long the node asks the client to wait before a retry. */
  get retryAfterMs(): number | undefined {
    return durationMsOf(this.detail?.retryAfter);
  }

  /** The exit code that tells this failure. */
  get exitCode(): number {
    if (this.outcome === 'unknown') return CLIENT_EXIT.unknown;
    return this.reason === 'CONFLICT' ? CLIENT_EXIT.conflict : CLIENT_EXIT.failed;
  }
}

const ERROR_DETAIL_TYPE = 'type.googleapis.com/kindred.v1.ErrorDetail';

/** What a failed unary call means. */
export function callFailure(
  error: CallError,
  call: { readonly endpoint: string; readonly writes: boolean },
): CallFailure {
  const { code, message, proxy } = error;
  const detail = detailOf(error.status);
  if (detail !== undefined) return detailed(message, code, detail, call.endpoint, error);
  // gRPC refused the message before the node saw it. The same words with our own limit are about an answer.
  const tooLarge =
    code === 'RESOURCE_EXHAUSTED' &&
    /^Received message (larger than max|that decompresses to a size larger than)/.test(message) &&
    !message.includes(` vs ${RESPONSE_BYTES_MAX})`);
  // No detail: not our server, or no server at all. Only what was certainly not sent is certainly not applied.
  const notApplied = !error.sent || tooLarge || code === 'INVALID_ARGUMENT' || code === 'UNIMPLEMENTED';
  const through = proxy === undefined ? '' : ` (through the proxy ${proxy.address} of $${proxy.variable})`;
  return new CallFailure(
    {
      message: `${connectionText(message)}${through}`,
      proxyVariable: proxy?.variable,
      code,
      reason: code === 'UNAVAILABLE' ? 'CONNECTION' : tooLarge ? 'TOO_LARGE' : '',
      outcome: !call.writes ? 'not-a-write' : notApplied ? 'not-applied' : 'unknown',
      endpoint: call.endpoint,
    },
    { cause: error },
  );
}

/** What a failed item of a pipeline means. */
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

function reasonName(detail: ErrorDetail): string {
  return errorReasonToJSON(detail.reason).replace(/^ERROR_REASON_/, '');
}

function detailOf(bytes: Uint8Array | undefined): ErrorDetail | undefined {
  if (bytes === undefined) return undefined;
  try {
    const packed = Status.decode(bytes).details.find((detail) => detail.typeUrl === ERROR_DETAIL_TYPE);
    return packed === undefined ? undefined : ErrorDetail.decode(packed.value);
  } catch {
    // A damaged detail is as good as none: the code alone then decides, and it claims less.
    return undefined;
  }
}
