/** The rules of RFC 9110 and RFC 9112 that node:http doesn't enforce, or enforces without reporting a write's outcome. */

import type { IncomingMessage, ServerResponse } from 'node:http';
import { Rejection } from './problem.ts';

const continueExpectation = /^100-continue$/i;

/** Checks the Host, Expect and Transfer-Encoding headers. */
export function checkMessage(request: IncomingMessage, response: ServerResponse): Rejection | undefined {
  const { expect, 'transfer-encoding': codings } = request.headers;
  const isHttp10 = request.httpVersion === '1.0';
  if (codings !== undefined && (isHttp10 || !/(?:^|,)\s*chunked$/i.test(codings))) {
    // The end of the body is unknown, so the connection can't be reused.
    response.shouldKeepAlive = false;
    return new Rejection(
      400,
      'Transfer-Encoding requires HTTP/1.1, and must end with chunked',
      'Transfer-Encoding',
    );
  }
  if (codings?.includes(',')) {
    const problem =
      'the only supported transfer coding is chunked. To compress the body, use Content-Encoding: gzip';
    return new Rejection(501, problem, 'Transfer-Encoding');
  }
  const hosts = countHosts(request);
  if (hosts > 1 || (hosts === 0 && !isHttp10))
    return new Rejection(400, 'the request must have exactly one Host header', 'Host');
  if (expect && !isHttp10 && !continueExpectation.test(expect))
    return new Rejection(417, 'the only supported expectation is 100-continue', 'Expect');
  return undefined;
}

/** Returns true if the client waits for a 100 Continue response before it sends the body. */
export function expectsContinue({ headers: { expect }, httpVersion }: IncomingMessage): boolean {
  return expect !== undefined && httpVersion === '1.1' && continueExpectation.test(expect);
}

/** Uses the raw headers, because node:http keeps only the first Host header. */
function countHosts({ rawHeaders }: IncomingMessage): number {
  let count = 0;
  for (let at = 0; at < rawHeaders.length; at += 2) if (/^host$/i.test(rawHeaders[at] as string)) count++;
  return count;
}
