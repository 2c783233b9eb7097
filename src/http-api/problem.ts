/** Reports errors as problem documents (RFC 9457). Only Connect and gRPC-Web calls use another format. */

import { type ServerResponse, STATUS_CODES } from 'node:http';
import { status } from '@grpc/grpc-js';
import { ErrorReason } from '../gen/kindred/v1/types.ts';
import { boundedMessage } from '../grpc-server/bounded-message.ts';
import { durationMsOf, durationOfMs } from '../grpc-server/protobuf-time.ts';
import { scopeOf } from '../grpc-server/retry-outcome.ts';
import { RpcError } from '../grpc-server/rpc-error.ts';
import { type ReportIncident, reasonText } from '../grpc-server/status.ts';
import { codeText } from '../grpc-server/status-code.ts';
import { notAppliedDetail } from '../grpc-server/transports/in-process.ts';
import { traceError } from './request-span.ts';

export interface ProblemDocument {
  readonly type: string;
  readonly title: string;
  readonly status: number;
  readonly detail: string;
  /** The name of the gRPC status code, such as `UNAVAILABLE`. */
  readonly code: string;
  /** The name of the ErrorReason, such as `NOT_ENOUGH_REPLICAS`. */
  readonly reason: string | undefined;
  /** The outcome of a write. Reads have none. */
  readonly outcome: 'not_applied' | 'unknown' | undefined;
  readonly safeToRetry: boolean;
  readonly retryAfterMs: number | undefined;
  readonly field: string | undefined;
  /** The region that has too few replicas for the consistency level. */
  readonly region: string | undefined;
}

export interface Problem {
  readonly status: number;
  readonly headers: Record<string, string>;
  readonly document: ProblemDocument;
}

export const problemContentType = 'application/problem+json';

/** A request that may have applied a write never gets 429 or 503, because clients and proxies retry those statuses automatically. */
const statusByCode: Readonly<Partial<Record<status, number>>> = {
  [status.CANCELLED]: 499,
  [status.INVALID_ARGUMENT]: 400,
  [status.OUT_OF_RANGE]: 400,
  [status.UNAUTHENTICATED]: 401,
  [status.PERMISSION_DENIED]: 403,
  [status.NOT_FOUND]: 404,
  [status.ALREADY_EXISTS]: 409,
  [status.FAILED_PRECONDITION]: 409,
  [status.RESOURCE_EXHAUSTED]: 429,
  [status.UNIMPLEMENTED]: 501,
  [status.ABORTED]: 502,
  [status.UNAVAILABLE]: 503,
  [status.DEADLINE_EXCEEDED]: 504,
};

function httpStatusOf(error: RpcError): number {
  if (error instanceof Rejection) return error.httpStatus;
  const { code, detail } = error;
  if (code !== status.ABORTED && detail?.reason === ErrorReason.ERROR_REASON_DISK_FULL) return 507;
  if (code !== status.ABORTED && detail?.reason === ErrorReason.ERROR_REASON_TOO_LARGE) {
    // An error without a field means that the bucket has reached its storage quota.
    if (detail.field === '') return 507;
    return detail.field === 'metadata' ? 431 : 413;
  }
  return statusByCode[code] ?? 500;
}

const invalid = [status.INVALID_ARGUMENT, ErrorReason.ERROR_REASON_INVALID_REQUEST] as const;
const tooLarge = [status.RESOURCE_EXHAUSTED, ErrorReason.ERROR_REASON_TOO_LARGE] as const;
type RejectionStatus =
  | 400
  | 401
  | 403
  | 404
  | 405
  | 408
  | 409
  | 412
  | 413
  | 415
  | 417
  | 429
  | 431
  | 501
  | 503;
const causeByStatus: Readonly<Record<RejectionStatus, readonly [status, ErrorReason]>> = {
  400: invalid,
  401: [status.UNAUTHENTICATED, ErrorReason.ERROR_REASON_UNSPECIFIED],
  403: [status.PERMISSION_DENIED, ErrorReason.ERROR_REASON_UNSPECIFIED],
  404: [status.NOT_FOUND, ErrorReason.ERROR_REASON_UNSPECIFIED],
  405: invalid,
  408: [status.DEADLINE_EXCEEDED, ErrorReason.ERROR_REASON_UNSPECIFIED],
  409: [status.FAILED_PRECONDITION, ErrorReason.ERROR_REASON_CONFLICT],
  412: [status.FAILED_PRECONDITION, ErrorReason.ERROR_REASON_CONFLICT],
  413: tooLarge,
  415: invalid,
  417: invalid,
  429: [status.RESOURCE_EXHAUSTED, ErrorReason.ERROR_REASON_NODE_OVERLOADED],
  431: tooLarge,
  501: [status.UNIMPLEMENTED, ErrorReason.ERROR_REASON_UNSPECIFIED],
  503: [status.UNAVAILABLE, ErrorReason.ERROR_REASON_NOT_READY],
};

/** A request that the HTTP layer rejects before it makes a call, so nothing was applied. */
export class Rejection extends RpcError {
  readonly httpStatus: number;

  constructor(httpStatus: RejectionStatus, message: string, field = '') {
    const [code, reason] = causeByStatus[httpStatus];
    const retryAfter = httpStatus === 429 || httpStatus === 503 ? durationOfMs(1000) : undefined;
    super(code, boundedMessage(message), { ...notAppliedDetail(reason, field), retryAfter });
    this.httpStatus = httpStatus;
  }
}

/** Converts any thrown error. An unexpected error is a bug, so its text appears only in the log. */
export function rpcErrorOf(
  error: unknown,
  { context }: { readonly context: { readonly transport: { readonly reportIncident: ReportIncident } } },
): RpcError {
  if (error instanceof RpcError) return error;
  const incident = context.transport.reportIncident(error);
  return new RpcError(
    status.INTERNAL,
    `internal error ${incident}: search the node's log for this ID to see the details`,
  );
}

/** Describes an error for a request with this method. Any request with an `Idempotency-Key` may be a retry. */
export function problemOf(error: RpcError, method: string | undefined, mayBeRetry = false): Problem {
  const httpStatus = httpStatusOf(error);
  const { code, message, detail } = error;
  const isWrite = method !== 'GET' && method !== 'HEAD' && method !== 'OPTIONS';
  const reason = reasonText(detail?.reason ?? ErrorReason.ERROR_REASON_UNSPECIFIED) || undefined;
  const name = reason?.toLowerCase();
  const delay = detail?.retryAfter;
  const retryAfterMs = delay && Math.ceil(durationMsOf(delay));
  const headers: Record<string, string> = { 'Content-Type': problemContentType, 'Cache-Control': 'no-store' };
  if (retryAfterMs !== undefined || httpStatus === 503) {
    headers['Retry-After'] = String(Math.max(1, Math.ceil((retryAfterMs ?? 0) / 1000)));
  }
  if (httpStatus === 401) headers['WWW-Authenticate'] = 'Bearer realm="kindred"';
  // The errors of streams have no outcome, but an invalid request never starts.
  const isInvalid = code === status.INVALID_ARGUMENT && !detail?.writeOutcome;
  const scope = isInvalid ? 'request' : scopeOf(error);
  const outcome = scope === undefined || (mayBeRetry && scope === 'attempt') ? 'unknown' : 'not_applied';
  const document: ProblemDocument = {
    type: name === undefined ? 'about:blank' : `urn:kindred:error:${name.replaceAll('_', '-')}`,
    title:
      name?.replaceAll('_', ' ').replace(/^./, (first) => first.toUpperCase()) ??
      STATUS_CODES[httpStatus] ??
      'Error',
    status: httpStatus,
    detail: message,
    code: codeText(code),
    reason,
    outcome: isWrite ? outcome : undefined,
    safeToRetry: detail?.safeToRetry ?? !isWrite,
    retryAfterMs,
    field: detail?.field || undefined,
    region: detail?.region,
  };
  return { status: httpStatus, headers, document };
}

/** Responds with a problem document. If the response has already started, closes the connection instead. */
export function sendProblem(response: ServerResponse, error: RpcError): void {
  traceError(response, error);
  if (response.headersSent) {
    response.destroy();
    return;
  }
  const { method, url = '', headers } = response.req;
  const problem = problemOf(error, method, 'idempotency-key' in headers);
  // A person who opens a page gets a sentence. The API ignores Accept, because some HTTP libraries ask for HTML by default.
  const isPerson =
    method === 'GET' &&
    !/^\/(?:v1\/|kindred\.)/.test(url) &&
    headers.accept?.startsWith('text/html') === true;
  const body = `${isPerson ? problem.document.detail : JSON.stringify(problem.document)}\n`;
  response.writeHead(problem.status, {
    ...problem.headers,
    ...(isPerson && { 'Content-Type': 'text/plain; charset=utf-8', 'X-Content-Type-Options': 'nosniff' }),
    'Content-Length': Buffer.byteLength(body),
  });
  response.end(body);
}
