/** Fixes request and response headers where grpc-js deviates from the gRPC protocol. */

import type { IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http2';
import { status } from '@grpc/grpc-js';
import { detailsTrailer } from '../error-detail.ts';
import { previousAttemptsHeader, type RejectUnread } from '../incoming-call.ts';
import { neverRetry, pushbackTrailer } from '../status.ts';
import { hasReceivedRequest } from './grpc-js-call.ts';

/** The `grpc-timeout` pattern that grpc-js parses. */
const timeout = /(\d{1,8})\s*([HMS])/;
const unitMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000 };
const timerMsMax = 2 ** 31 - 1;
/** The longest timeout that grpc-js can handle. It exceeds the lifetime of any connection. */
const longestTimeout = '2147483S';

/** Caps the timeout. grpc-js stores it in 32 bits, and would immediately end a call whose deadline is more than 24.8 days away. */
export function shortenTimeout(headers: IncomingHttpHeaders): void {
  const value = headers['grpc-timeout'];
  const match = typeof value === 'string' ? timeout.exec(value) : null;
  if (match === null) return;
  if (Number(match[1]) * (unitMs[match[2] as string] as number) > timerMsMax) {
    headers['grpc-timeout'] = longestTimeout;
  }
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
  if (code === status.OK || response[detailsTrailer] !== undefined) return response;
  if (!rejections.has(code)) return { [pushbackTrailer]: neverRetry, ...response };
  const rejected = rejectUnread({
    path: request[':path'] ?? '',
    isRetry: Number(request[previousAttemptsHeader]) > 0,
    followsOthers: hasReceivedRequest(stream),
    code,
    details: decoded(String(response['grpc-message'] ?? '')),
    carrier: {
      traceparent: request['traceparent']?.toString(),
      tracestate: request['tracestate']?.toString(),
    },
  });
  return {
    ...response,
    'grpc-status': rejected.code,
    'grpc-message': encodeURI(rejected.details),
    ...rejected.metadata.toHttp2Headers(),
  };
}

/** Percent-decodes a status message, or returns it unchanged on failure. grpc-js doesn't encode its unknown-method message. */
function decoded(text: string): string {
  try {
    return decodeURI(text);
  } catch {
    return text;
  }
}
