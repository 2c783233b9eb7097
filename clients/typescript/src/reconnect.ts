/**
 * The retry loop for resumable streams. The `kindred` CLI uses this module with its own transport, so the module must not import
 * gRPC or generated code.
 */

import { backoffMs } from './backoff.ts';
import { pause } from './waiting.ts';

/** A stream that can be reopened to resume after its last message. */
export interface ResumableStream<Message, Failure> {
  /** Connects within `connectMs`, yields the messages of one call, and returns why the call ended. */
  open(connectMs: number): AsyncGenerator<Message, Failure, undefined>;
  /** Resolves when the stream may start or resume. The wait doesn't count toward the timeout. */
  queue?(): Promise<void>;
  /** Returns the minimum delay before the next call, or undefined if the failure is permanent. */
  retryAfterMs(failure: Failure): number | undefined;
  /** Reports whether a quota ended the call. The timeout then starts over after the delay. */
  isOverQuota?(failure: Failure): boolean;
  /** If true, the timeout applies only until the first message. */
  readonly isEndless?: boolean;
  /** Called before each attempt to resume, with the number of calls that have failed since the last message. */
  onFailure?(failure: Failure, failures: number): void;
}

/**
 * Yields a stream's messages, and reopens the stream after each interruption. Gives up if a failure is permanent, or if no message
 * arrives within `timeoutMs` of an interruption. It then returns the last failure, and the number of calls that have failed since
 * the last message.
 *
 * Aborting `signal` skips the backoff but doesn't end the loop. To end it, `stream.open` must return a permanent failure.
 */
export async function* reconnecting<Message, Failure>(
  stream: ResumableStream<Message, Failure>,
  timeoutMs: number,
  signal: AbortSignal,
): AsyncGenerator<Message, { readonly failure: Failure; readonly failures: number }, undefined> {
  let failures = 0;
  let resumeMs = timeoutMs;
  await stream.queue?.();
  let giveUpMs = performance.now() + timeoutMs;
  for (;;) {
    let failure!: Failure;
    // `for await` closes the call when the consumer exits its loop, but it discards a generator's return value. This wrapper saves
    // that value in `failure`.
    async function* call(): AsyncGenerator<Message, void, undefined> {
      failure = yield* stream.open(giveUpMs - performance.now());
    }
    for await (const message of call()) {
      failures = 0;
      if (stream.isEndless === true) resumeMs = Number.POSITIVE_INFINITY;
      yield message;
    }
    const atLeastMs = stream.retryAfterMs(failure);
    if (atLeastMs !== undefined) stream.onFailure?.(failure, failures + 1);
    if (failures === 0 && atLeastMs !== undefined) {
      await stream.queue?.();
      giveUpMs = performance.now() + resumeMs;
    }
    failures += 1;
    const waitMs = backoffMs(failures, Math.random(), atLeastMs);
    if (stream.isOverQuota?.(failure) === true) giveUpMs = performance.now() + waitMs + resumeMs;
    if (atLeastMs === undefined || performance.now() + waitMs >= giveUpMs) return { failure, failures };
    await pause(waitMs, signal);
  }
}
