/** A stream of the server that goes on where it broke off, through another node if there is one. */

import type { Attempts, StubCall } from './attempts.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';
import {
  alreadyClosed,
  cancelled,
  errorOf,
  type Failure,
  failureOfCall,
  isExpiredStream,
  isRetryable,
  noConnection,
  notSent,
  retryAfterMs,
  type Sent,
  streamEnded,
  timedOut,
} from './failure.ts';
import type { CallOptions } from './options.ts';
import { reconnecting } from './reconnect.ts';
import type { Requests } from './requests.ts';
import { startTimer } from './waiting.ts';

/** What a stream needs of its client. */
export interface StreamCalls {
  readonly endpoints: Endpoints;
  readonly attempts: Attempts;
  readonly requests: Requests;
}

/** How a stream ends that nobody leaves. */
export interface StreamOptions extends Pick<CallOptions, 'signal'> {
  /** For how many milliseconds to try when the stream breaks off, until a message comes again. Default: that of the client. */
  readonly timeoutMs?: number | undefined;
}

/**
 * The messages of one call after another. `open` makes a call that goes on behind the last message. Leaving the loop ends the call. Throws
 * KindredError when the signal is aborted, for a failure that would come again, and when no message has come for `timeoutMs` since the stream
 * broke off.
 */
export async function* resumedStream<Message>(
  { endpoints, attempts }: StreamCalls,
  options: StreamOptions,
  open: (endpoint: Endpoint, call: StubCall) => AsyncIterable<Message>,
): AsyncGenerator<Message, never, undefined> {
  const { timeoutMs = attempts.defaults.timeoutMs } = options;
  const left = new AbortController();
  const signal = AbortSignal.any([
    left.signal,
    endpoints.closing,
    ...(options.signal ? [options.signal] : []),
  ]);
  let last: Endpoint | undefined;
  let hasDelivered = false;

  async function* callOnce(connectMs: number): AsyncGenerator<Message, Failure, undefined> {
    hasDelivered = false;
    const endpoint = await connected(endpoints, signal, connectMs, last);
    if (signal.aborted) return stopped(endpoints, signal, notSent);
    if (endpoint === 'given-up') return timedOut(timeoutMs, notSent);
    if (endpoint === 'unreachable') return noConnection(await endpoints.problems());
    last = endpoint;
    let call: StubCall | undefined;
    try {
      call = attempts.call(signal);
      for await (const message of open(endpoint, call)) {
        hasDelivered = true;
        yield message;
      }
      return streamEnded(endpoint.address);
    } catch (error) {
      return signal.aborted
        ? stopped(endpoints, signal, { isSent: true, endpoint: endpoint.address })
        : failureOfCall(error, call?.trailer, endpoint.address);
    }
  }

  const stream = {
    open: callOnce,
    retryAfterMs: (failure: Failure) =>
      isRetryable(failure) || isExpiredStream(failure, hasDelivered) ? retryAfterMs(failure) : undefined,
  };
  try {
    const { failure, failures } = yield* reconnecting(stream, timeoutMs, signal);
    throw errorOf(failure, { isWrite: false, requestId: undefined, attempts: failures, isUncertain: false });
  } finally {
    left.abort();
  }
}

/** By the caller's signal, or with the client. */
export function stopped({ isClosed }: Endpoints, signal: AbortSignal, sent: Sent): Failure {
  return isClosed ? alreadyClosed('the client') : cancelled(signal.reason, sent);
}

async function connected(
  endpoints: Endpoints,
  signal: AbortSignal,
  withinMs: number,
  last: Endpoint | undefined,
): Promise<Endpoint | 'unreachable' | 'given-up'> {
  const late = new AbortController();
  const timer = startTimer(() => late.abort(), withinMs);
  try {
    return await endpoints.connected(AbortSignal.any([signal, late.signal]), last);
  } finally {
    clearTimeout(timer);
  }
}
