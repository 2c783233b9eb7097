/** Server-sent events (https://html.spec.whatwg.org/multipage/server-sent-events.html). */

import type { ServerResponse } from 'node:http';
import type { RpcError } from '../../grpc-server/rpc-error.ts';
import { problemOf } from '../problem.ts';
import { traceError } from '../request-span.ts';
import { jsonPieces } from './json-pieces.ts';
import { dataHeaders } from './responses.ts';

export const eventStreamType = 'text/event-stream';

/** How long EventSource waits before it reconnects, unless an error asks for longer. */
const reconnectMs = 1000;

/** Yields the lines of an event in pieces, without the empty line that ends it. */
export function* eventLines(type: string, data: object): Generator<string, void> {
  yield `event: ${type}\ndata: `;
  yield* jsonPieces(data);
  yield '\n';
}

const streams = new WeakSet<ServerResponse>();

export function startEvents(response: ServerResponse): void {
  streams.add(response);
  // Without X-Accel-Buffering, nginx would hold back the events.
  response.writeHead(200, { ...dataHeaders(), 'Content-Type': eventStreamType, 'X-Accel-Buffering': 'no' });
  response.write(`retry: ${reconnectMs}\n\n`);
}

/**
 * Reports an error as the last event of a stream. Returns false if the error should be a problem document instead.
 *
 * EventSource never reconnects after a status other than 200, so it also gets an event for a temporary failure that occurs before the
 * stream starts, such as a node that is starting or draining.
 */
export function endEvents(response: ServerResponse, error: RpcError): boolean {
  const { method, url = '', headers } = response.req;
  const isWatch = method === 'GET' && /^\/v1\/buckets\/[^/]+\/watch(?:\?|$)/.test(url);
  if (!isWatch && !streams.has(response)) return false;
  const { status, document } = problemOf(error, method);
  if (!response.headersSent) {
    if (headers.accept?.includes(eventStreamType) !== true || (status !== 429 && status < 500)) return false;
    startEvents(response);
  }
  traceError(response, error);
  const delayMs = document.retryAfterMs ?? 0;
  const event = [...eventLines('problem', document)].join('');
  response.end(`${delayMs > reconnectMs ? `retry: ${delayMs}\n` : ''}${event}\n`);
  return true;
}
