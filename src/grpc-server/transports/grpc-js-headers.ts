/** Fixes request and response headers where grpc-js deviates from the gRPC protocol. */

import type { IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http2';
import { type StatusObject, status } from '@grpc/grpc-js';
import { detailsTrailer } from '../error-detail.ts';
import { failureHeaders, responseHeaders } from '../failure-block.ts';
import { timeoutMsOf } from '../grpc-protocol.ts';
import { previousAttemptsHeader, type RejectUnread } from '../incoming-call.ts';
import { neverRetry, pushbackTrailer } from '../status.ts';
import { hasReceivedRequest } from './grpc-js-call.ts';

const timerMsMax = 2 ** 31 - 1;
/** The longest timeout that grpc-js can handle. It exceeds the lifetime of any connection. */
const longestTimeout = '2147483S';

/** Caps the timeout. grpc-js stores it in 32 bits, and would immediately end a call whose deadline is more than 24.8 days away. */
export function shortenTimeout(headers: IncomingHttpHeaders): void {
  if ((timeoutMsOf(String(headers['grpc-timeout'])) ?? 0) > timerMsMax)
    headers['grpc-timeout'] = longestTimeout;
}

const grpcType = /^application\/grpc(?:\+proto)?\s*(?:;|$)/;

/**
 * Returns the response to a request whose headers violate the protocol. grpc-js would run a call with any method, with any content type
 * that starts like that of gRPC, and even with a timeout that it has already rejected.
 */
export function headerRejection(
  request: IncomingHttpHeaders,
  rejectUnread: RejectUnread,
): OutgoingHttpHeaders | undefined {
  const rejection = (details: string, headers?: OutgoingHttpHeaders): OutgoingHttpHeaders => ({
    ...failureHeaders(unreadStatus(request, status.INTERNAL, details, false, rejectUnread)),
    ...headers,
  });
  const timeout = request['grpc-timeout'];
  if (!grpcType.test(request['content-type'] ?? ''))
    return rejection('The content type must be application/grpc or application/grpc+proto', {
      ':status': 415,
    });
  if (request[':method'] !== 'POST')
    return rejection('The method must be POST', { ':status': 405, allow: 'POST' });
  if (timeout !== undefined && timeoutMsOf(String(timeout)) === undefined)
    return rejection('The grpc-timeout header must be 1 to 8 digits and a unit, as in 500m');
  return undefined;
}

/** The codes that grpc-js returns if a request is too large, is badly compressed or framed, or names an unknown method. */
const rejections: ReadonlySet<number> = new Set([
  status.RESOURCE_EXHAUSTED,
  status.UNIMPLEMENTED,
  status.INTERNAL,
]);

/** Adds the write outcome and a do-not-retry pushback to the status of a call that grpc-js ended on its own. */
export function completeStatus(
  response: OutgoingHttpHeaders,
  request: IncomingHttpHeaders,
  stream: object,
  rejectUnread: RejectUnread,
): OutgoingHttpHeaders {
  const code = Number(response['grpc-status'] ?? status.OK);
  if (code === status.OK) return response;
  // grpc-js lists its encodings only before a message. A client needs them most after its own encoding was rejected.
  const headers = ':status' in response ? { ...responseHeaders, ...response } : response;
  if (response[detailsTrailer] !== undefined) return headers;
  if (!rejections.has(code)) return { [pushbackTrailer]: neverRetry, ...headers };
  const details = decoded(String(response['grpc-message'] ?? ''));
  const rejected = unreadStatus(request, code, details, hasReceivedRequest(stream), rejectUnread);
  return {
    ...headers,
    'grpc-status': rejected.code,
    'grpc-message': encodeURI(rejected.details),
    ...rejected.metadata.toHttp2Headers(),
  };
}

function unreadStatus(
  request: IncomingHttpHeaders,
  code: status,
  details: string,
  followsOthers: boolean,
  rejectUnread: RejectUnread,
): StatusObject {
  return rejectUnread({
    path: request[':path'] ?? '',
    isRetry: Number(request[previousAttemptsHeader]) > 0,
    followsOthers,
    code,
    details,
    carrier: {
      traceparent: request['traceparent']?.toString(),
      tracestate: request['tracestate']?.toString(),
    },
  });
}

/** Percent-decodes a status message, or returns it unchanged on failure. grpc-js doesn't encode its unknown-method message. */
function decoded(text: string): string {
  try {
    return decodeURI(text);
  } catch {
    return text;
  }
}
