/** Streams that survive a node failure. They resume where they left off, on another node or on the same node once it restarts. */

import { reconnecting } from '../../../clients/typescript/src/reconnect.ts';
import { KeyValueServiceDefinition, type ScanRequest, type ScanResponse } from '../../gen/kindred/v1/kv.ts';
import type { ClusterClient } from './client.ts';
import { CallFailure } from './failure.ts';

/** How long to keep trying to resume an interrupted stream before giving up. */
export const interruptedMsMax = 60_000;
/** The minimum wait after every endpoint has been tried, so that retries don't add load to a struggling cluster. */
const retryMsMin = 500;

interface ResumeOptions<Message> {
  readonly stop: AbortSignal;
  /** Starts a call that continues after the last message, and that ends without an error when `stop` is aborted. */
  open(endpoint: string, stop: AbortSignal): AsyncIterable<Message>;
  /** Decides which failures to retry. Default: {@link CallFailure.isTransient}. */
  isTransient?(failure: CallFailure): boolean;
  /** True to keep retrying if no endpoint accepts the initial call. By default, the stream fails in that case. */
  readonly waitsForFirst?: boolean;
  /** False to fail once every endpoint has been tried, even after the first message. */
  readonly mayWait?: boolean;
  /** True to stay with a node that stalls after its first message. `open` must then detect a dead node. */
  readonly toleratesStalls?: boolean;
  /** A watch stays with a silent node for longer than other streams do. Default: `stream`. */
  readonly kind?: 'stream' | 'watch';
  /** Called once per interruption, when every endpoint has failed and the stream starts to wait. */
  onWait?(failure: CallFailure): void;
}

/**
 * Yields messages until `stop` is aborted. Tries the endpoints in turn, and backs off after each round. Throws CallFailure for a
 * permanent failure, and when the stream has been interrupted for too long.
 */
export async function* resumedStream<Message>(
  client: ClusterClient,
  {
    stop,
    open,
    isTransient = (failure) => failure.isTransient,
    waitsForFirst = false,
    mayWait = true,
    toleratesStalls = false,
    kind = 'stream',
    onWait,
  }: ResumeOptions<Message>,
): AsyncGenerator<Message, void, undefined> {
  let mayRetry = waitsForFirst;
  let isWaiting = false;

  /** Returns the most useful failure, or undefined if every node ended its call normally. */
  async function* round(): AsyncGenerator<Message, CallFailure | undefined, undefined> {
    let last: CallFailure | undefined;
    let isServed = false;
    for (const endpoint of client.candidates()) {
      if (stop.aborted) break;
      const abandon = new AbortController();
      let mayAbandon = true;
      const onUnresponsive = (): void => {
        if (mayAbandon) abandon.abort();
      };
      const flight = client.beginStream(endpoint, onUnresponsive, kind);
      try {
        for await (const message of open(endpoint, flight ? AbortSignal.any([stop, abandon.signal]) : stop)) {
          mayRetry = true;
          isServed = true;
          mayAbandon = !toleratesStalls;
          yield message;
        }
      } catch (error) {
        if (!(error instanceof CallFailure) || !(stop.aborted || isTransient(error))) throw error;
        if (last === undefined || rankOf(error) >= rankOf(last)) last = error;
      } finally {
        client.monitor?.end(flight);
      }
    }
    if (last !== undefined && mayRetry && !isServed && !isWaiting && !stop.aborted) onWait?.(last);
    isWaiting = !isServed;
    return last;
  }

  const startByMs = performance.now() + client.timeoutMs;
  const isPostponed = ({ quotaWaitMs }: CallFailure): boolean =>
    quotaWaitMs !== undefined && performance.now() + quotaWaitMs < startByMs;
  const retryAfterMs = (failure: CallFailure | undefined): number | undefined =>
    stop.aborted || (failure !== undefined && !(mayWait && mayRetry) && !isPostponed(failure))
      ? undefined
      : Math.max(retryMsMin, failure?.retryAfterMs ?? 0);
  while (!stop.aborted) {
    const { failure } = yield* reconnecting({ open: round, retryAfterMs }, interruptedMsMax, stop);
    if (failure !== undefined && !stop.aborted) throw failure;
  }
}

/** A node that is down or has an outdated map says little about why the other nodes fail. */
function rankOf({ reason }: CallFailure): number {
  return reason === 'CONNECTION' ? 0 : reason === 'BUCKET_UNKNOWN' ? 1 : 2;
}

/** How long a scan waits for a message before it reconnects. A node normally reports progress every second. */
const scanSilentMsMax = 60_000;

/**
 * Yields the messages of a scan until the scan is done or reaches its limit, or until `stop` is aborted. Updates the resume token
 * and the limit in `request` after each message. Throws CallFailure. If no node accepts the initial call, it throws without
 * retrying.
 */
export async function* resumedScan(
  client: ClusterClient,
  request: ScanRequest,
  stop: AbortSignal,
): AsyncGenerator<ScanResponse, void, undefined> {
  const messages = resumedStream(client, {
    stop,
    open: (endpoint, stop) =>
      client.stream(endpoint, KeyValueServiceDefinition, 'scan', [request], {
        stop,
        silentMsMax: scanSilentMsMax,
      }),
  });
  const hasLimit = request.limit > 0;
  for await (const message of messages) {
    yield message;
    request.resumeToken = message.resumeToken;
    if (hasLimit) request.limit -= message.rows.length;
    if (message.done || (hasLimit && request.limit === 0)) return;
  }
}
