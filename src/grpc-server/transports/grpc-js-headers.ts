/** Corrects headers on their way to and from grpc-js where grpc-js does not follow the gRPC protocol. */

import type { IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http2';
import { status } from '@grpc/grpc-js';
import { previousAttemptsHeader, type RejectUnread } from '../incoming-call.ts';
import { detailsTrailer, neverRepeat, pushbackTrailer } from '../status.ts';
import { hasReceivedRequest } from './grpc-js-call.ts';

/** The header in the form that grpc-js reads. */
const timeout = /(\d{1,8})\s*([HMS])/;
const unitMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000 };
const timerMsMax = 2 ** 31 - 1;
/** Longer than any connection lasts. */
const longestTimeout = '2147483S';

/** grpc-js counts a deadline in 32 bits, so it would end a call at once if its deadline is more than 24.8 days away. */
export function shortenTimeout(headers: IncomingHttpHeaders): void {
  const value = headers['grpc-timeout'];
  const match = typeof value === 'string' ? timeout.exec(value) : null;
  if (match === null) return;
  if (Number(match[1]) * (unitMs[match[2] as string] as number) > timerMsMax) {
    headers['grpc-timeout'] = longestTimeout;
  }
}

/** The codes with which grpc-js itself refuses a request: it is too large, badly compressed or framed, or names no method. */
const rejections: ReadonlySet<number> = new Set([
  status.RESOURCE_EXHAUSTED,
  status.UNIMPLEMENTED,
  status.INTERNAL,
]);

/**
 * Completes the status of a call that grpc-js has ended by itself. It tells the client what became of its write, and the client's
 * gRPC library that the same call would fail again.
 */
export function completeStatus(
  response: OutgoingHttpHeaders,
  request: IncomingHttpHeaders,
  stream: object,
  rejectUnread: RejectUnread,
): OutgoingHttpHeaders {
  const code = Number(response['grpc-status'] ?? status.OK);
  if (code === status.OK || response[detailsTrailer] !== undefined) return response;
  if (!rejections.has(code)) return { [pushbackTrailer]: neverRepeat, ...response };
  const rejected = rejectUnread({
    path: request[':path'] ?? '',
    isRetry: Number(request[previousAttemptsHeader]) > 0,
    followsOthers: hasReceivedRequest(stream),
    code,
    details: decoded(String(response['grpc-message'] ?? '')),
  });
  return {
    ...response,
    'grpc-status': rejected.code,
    'grpc-message': encodeURI(rejected.details),
    ...rejected.metadata.toHttp2Headers(),
  };
}

/** grpc-js encodes most texts, but not the one that repeats an unknown path. */
function decoded(text: string): string {
  try {
    return decodeURI(text);
  } catch {
    return text;
  }
}
