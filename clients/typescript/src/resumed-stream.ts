/** A server stream that resumes after an interruption, on another node if possible. */

import type { Attempts, StubCall } from './attempts.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';
import type { KindredError } from './error.ts';
import {
  alreadyClosed,
  cancelled,
  errorOf,
  type Failure,
  failureOfCall,
  isExpiredStream,
  isOverQuota,
  isRetryable,
  noConnection,
  notSent,
  retryAfterMs,
  type Sent,
  streamEnded,
  timedOut,
  unresponsive,
} from './failure.ts';
import type { CallOptions } from './options.ts';
import { reconnecting } from './reconnect.ts';
import type { Requests } from './requests.ts';
import type { StartQueue } from './start-queue.ts';
import type { StreamStubs } from './stream-connections.ts';
import { startTimer, withSilenceLimit } from './waiting.ts';

export interface StreamCalls {
  readonly endpoints: Endpoints;
  readonly attempts: Attempts;
  readonly requests: Requests;
  readonly watchQueue: StartQueue;
  /** Keeps the list of members current until the returned function is called. */
  followMembers(bucket: string): () => void;
}

/** How a stream differs from a scan. */
interface StreamKind {
  /** Makes the stream a watch, which waits in this queue before it starts. */
  readonly startQueue?: StartQueue;
  /** Makes the stream resume for as long as it takes once it has had a message. It is called after each failed call. */
  readonly onInterrupted?: (error: KindredError) => void;
  /** The endpoint to call first, if it is usable. */
  readonly preferred?: Endpoint;
}

/** Options for a scan or watch. */
export interface StreamOptions extends Pick<CallOptions, 'signal'> {
  /**
   * How many milliseconds to keep trying to resume an interrupted stream. The timer is reset whenever a message arrives. A watch
   * has this limit only until its first message. Default: the client's timeout.
   */
  readonly timeoutMs?: number | undefined;
}

/**
 * How long a stream waits for a message before it reconnects. A proxy responds to keepalive pings itself, so only silence reveals a
 * frozen node behind it. A node sends a watch's heartbeat every 10 seconds, and normally reports a scan's progress every second.
 */
const WATCH_SILENT_MS_MAX = 30_000;
const SCAN_SILENT_MS_MAX = 60_000;

/**
 * Yields the messages of successive calls. `open` must start a call that resumes after the last message. Leaving the loop ends the
 * call. Throws KindredError if the signal is aborted, if a failure is permanent, or if no message arrives within `timeoutMs` of an
 * interruption.
 */
export async function* resumedStream<Message>(
  { endpoints, attempts }: Pick<StreamCalls, 'endpoints' | 'attempts'>,
  options: StreamOptions,
  open: (stubs: StreamStubs, call: StubCall) => AsyncIterable<Message>,
  { startQueue, onInterrupted, preferred }: StreamKind = {},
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
  let leaveQueue: (() => void) | undefined;
  /** The endpoints that were tried since the last message. */
  let tried = new Set<Endpoint>();

  async function* callOnce(connectMs: number): AsyncGenerator<Message, Failure, undefined> {
    hasDelivered = false;
    const isPinned = last === undefined && preferred?.isUsable === true;
    const first = isPinned ? preferred : await connected(endpoints, signal, connectMs, last);
    const { switched, monitor } = endpoints;
    const isWatch = startQueue !== undefined;
    if (typeof first === 'object' && !isPinned && (isWatch || first.streams.count > 0)) {
      // Wait for the other endpoints. Otherwise, all streams would go to the node that connected first.
      for (const other of endpoints.configured) await endpoints.connectedSoon(other, signal);
    }
    if (signal.aborted) return stopped(endpoints, signal, notSent);
    if (first === 'given-up') return timedOut(timeoutMs, notSent);
    if (first === 'unreachable') return noConnection(await endpoints.problems());
    if (switched.aborted) return streamEnded(first.address);
    const endpoint = isPinned ? first : endpoints.leastLoaded(first, tried, isWatch);
    last = endpoint;
    tried.add(endpoint);
    let call: StubCall | undefined;
    const ended = new AbortController();
    const callSignal = AbortSignal.any([signal, ended.signal, switched]);
    const flight = monitor?.begin(endpoint, isWatch ? 'watch' : 'stream', () => ended.abort());
    // The `finally` block doesn't run if the caller abandons the iterator.
    callSignal.addEventListener('abort', () => monitor?.end(flight), { once: true });
    try {
      const started = attempts.tracedCall(callSignal);
      call = started;
      const messages = endpoint.streams.open(callSignal, (stubs) => open(stubs, started));
      const silentMsMax = isWatch ? WATCH_SILENT_MS_MAX : SCAN_SILENT_MS_MAX;
      for await (const message of withSilenceLimit(messages, silentMsMax, () => ended.abort())) {
        if (!hasDelivered) {
          tried = new Set([endpoint]);
          leaveQueue?.();
        }
        hasDelivered = true;
        yield message;
      }
      return streamEnded(endpoint.address);
    } catch (error) {
      const sent = { isSent: true, endpoint: endpoint.address };
      if (signal.aborted) return stopped(endpoints, signal, sent);
      if (ended.signal.aborted) return unresponsive(sent);
      if (callSignal.aborted) return streamEnded(endpoint.address);
      return failureOfCall(error, call?.trailer, endpoint.address);
    } finally {
      ended.abort();
    }
  }

  const errorFor = (failure: Failure, failures: number): KindredError =>
    errorOf(failure, { isWrite: false, requestId: undefined, attempts: failures, isUncertain: false });
  const stream = {
    open: callOnce,
    isEndless: onInterrupted !== undefined,
    onFailure: (failure: Failure, failures: number) => onInterrupted?.(errorFor(failure, failures)),
    isOverQuota,
    queue: async (): Promise<void> => {
      leaveQueue?.();
      leaveQueue = await startQueue?.enter(signal);
    },
    retryAfterMs: (failure: Failure): number | undefined => {
      if (!isRetryable(failure) && !isExpiredStream(failure, hasDelivered)) return undefined;
      // The delay that a full node requests doesn't apply to other nodes.
      const canMove = endpoints.configured.some((other) => other.isUsable && !tried.has(other));
      return canMove && !hasDelivered ? 0 : retryAfterMs(failure);
    },
  };
  try {
    const { failure, failures } = yield* reconnecting(stream, timeoutMs, signal);
    throw errorFor(failure, failures);
  } finally {
    leaveQueue?.();
    left.abort();
  }
}

/** Returns the failure for a stream that was stopped by the caller's signal or by closing the client. */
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
