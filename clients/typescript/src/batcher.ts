/**
 * Concurrent calls to one endpoint share a Pipeline stream. This file decides which calls do, and batcher-stream.ts carries them.
 * Batching replaces only the transport of a call's first attempt, so timeouts, retries and errors work as they do for a unary RPC.
 * docs/adr/0029-automatic-batching.md in the Kindred repository explains the limits.
 */

import { type Channel, Client as GrpcClient } from '@grpc/grpc-js';
import { BatcherStream, type StreamOwner } from './batcher-stream.ts';
import { CALLS_MAX, CallWindow, SMALL_BYTES_MAX } from './call-window.ts';
import { type Failure, outcomeOf, streamEnded } from './failure.ts';
import { encodeOperation, type Op, type StreamOutcome } from './pipeline-stream.ts';
import type { RetryBudget } from './retry-budget.ts';
import type { TraceHeaders } from './trace-context.ts';

/** The number of calls in flight at which a stream opens. With fewer, most messages would carry a single call. */
export const CALLS_MIN = 8;
/** How long calls stay unary after a stream fails, and how long one kind of call does after a large response. */
const PAUSE_MS = 10_000;
/** After this long without a result, the node may be overloaded. It would delay a batched call, but rejects a unary RPC quickly. */
const STALL_MS = 100;

/** Reports whether a library such as OpenTelemetry has wrapped gRPC's unary calls. Such a library wouldn't see batched calls. */
export function isGrpcInstrumented(): boolean {
  return !Function.prototype.toString
    .call(GrpcClient.prototype.makeUnaryRequest)
    .startsWith('makeUnaryRequest');
}

/** Combines the concurrent calls to one endpoint. */
export class Batcher implements StreamOwner {
  readonly address: string;
  readonly channel: Channel;
  readonly window: CallWindow = new CallWindow('calls');
  /** The number of first attempts in flight that could be batched, whether or not they are. The caller maintains it. */
  inFlight = 0;
  isClosed = false;
  /** The number of calls on all streams, including abandoned calls that the node may still be executing. */
  #pending = 0;
  /** When the last result arrived, or when the first pending call was added. */
  #progressMs = 0;
  /** `verified` means that the endpoint has served a stream, and that no stream has failed since. */
  #state: 'unverified' | 'probing' | 'verified' = 'unverified';
  #hasServedStream = false;
  #pausedUntilMs = 0;
  readonly #kindPausedUntilMs = new Map<Op['$case'], number>();
  #stream: BatcherStream | undefined;

  constructor(address: string, channel: Channel) {
    this.address = address;
    this.channel = channel;
  }

  /** True if a stream has failed recently, as it does when its node drains. An endpoint that never served streams may be healthy. */
  get hasLostStream(): boolean {
    return this.#hasServedStream && performance.now() < this.#pausedUntilMs;
  }

  /** Adds a call to the current stream. Returns undefined if the caller must send it as a unary RPC. Never rejects. */
  submit(op: Op, authorization: string | undefined, budget: RetryBudget): Promise<StreamOutcome> | undefined {
    if (this.inFlight < CALLS_MIN && this.#stream === undefined) return undefined;
    if (this.isClosed || budget.isExpired) return undefined;
    const nowMs = performance.now();
    if (this.#stream?.accepts(nowMs) === false) this.#stream = undefined;
    // Calls join an open stream at any concurrency, because one response completes many calls, and their callers then start over.
    if (this.inFlight < CALLS_MIN && this.#stream === undefined) return undefined;
    if (this.#state !== 'verified') {
      if (this.#state === 'unverified' && nowMs >= this.#pausedUntilMs) this.#probe(authorization);
      return undefined;
    }
    if (this.#pending === 0) this.#progressMs = nowMs;
    // During a burst, it can take the client itself that long to get from a result to the next call.
    const isStalled = nowMs - this.#progressMs > STALL_MS && this.window.waiting === 0;
    if (this.#pending >= CALLS_MAX || isStalled) return undefined;
    if (nowMs < (this.#kindPausedUntilMs.get(op.$case) ?? 0)) return undefined;
    if (this.#stream !== undefined && this.#stream.authorization !== authorization) return undefined;
    const encoded = encode(op, budget.trace);
    if (encoded === undefined) return undefined;
    this.#stream ??= BatcherStream.open(this, authorization);
    if (this.#stream === undefined) return undefined;
    this.#pending += 1;
    return this.#stream.add(op.$case, encoded, budget, nowMs);
  }

  /** Returns the failure of a batched attempt, or undefined if the call wasn't executed and must be sent as a unary RPC. */
  failureOf(outcome: Exclude<StreamOutcome, { kind: 'succeeded' }>): Failure | undefined {
    switch (outcome.kind) {
      case 'failed':
        return outcome.failure;
      case 'unauthenticated':
        return undefined;
      case 'interrupted':
        if (outcomeOf(outcome.failure) === 'NOT_APPLIED') return undefined;
        // The stream's status may be about another call, so report it as a broken connection, which is retried.
        return {
          ...streamEnded(this.address),
          message: `the stream that carried the call ended: ${outcome.details}`,
          cause: outcome.failure.cause,
        };
    }
  }

  /** Sends the calls that are queued. The stream ends once they have completed. */
  close(): void {
    this.isClosed = true;
    this.#stream?.retire();
  }

  onCompleted(calls: number): void {
    this.#pending -= calls;
  }

  onResponse(): void {
    this.#progressMs = performance.now();
  }

  onLargeResult(kind: Op['$case']): void {
    this.#kindPausedUntilMs.set(kind, performance.now() + PAUSE_MS);
  }

  onEnd(stream: BatcherStream, isHealthy: boolean): void {
    if (this.#stream === stream) this.#stream = undefined;
    if (!isHealthy) this.onFailure();
    else if (this.#state === 'probing' && stream.isEmpty) {
      this.#state = 'verified';
      this.#hasServedStream = true;
      this.window.widenGradually();
    }
  }

  onFailure(): void {
    this.#state = 'unverified';
    this.#pausedUntilMs = performance.now() + PAUSE_MS;
    this.window.setProbing(false);
  }

  /** Opens an empty stream, so that no call depends on a proxy or a mock that doesn't serve the Pipeline method. */
  #probe(authorization: string | undefined): void {
    const stream = BatcherStream.open(this, authorization);
    if (stream === undefined) return;
    this.#state = 'probing';
    this.window.setProbing(true);
    stream.retire();
  }
}

/**
 * Encodes an operation without its ID and timeout, or returns undefined if it can't be batched. Encoding can't wait until the
 * message is sent, because the caller may reuse its buffers.
 */
function encode(op: Op, trace: TraceHeaders | undefined): Uint8Array | undefined {
  const writes = op.$case === 'transact' ? op.value.mutations.flatMap((one) => one.op ?? []) : [op];
  if (!writes.every(isBatchable)) return undefined;
  try {
    const encoded = encodeOperation(op, trace);
    return encoded.length <= SMALL_BYTES_MAX ? encoded : undefined;
  } catch {
    // The unary RPC reports the error.
    return undefined;
  }
}

function isBatchable(op: Op): boolean {
  if (op.$case === 'put' && (op.value.value?.data.length ?? 0) > SMALL_BYTES_MAX) return false;
  // A node fails the whole stream if it can't decode an integer. The client has already checked all integers except the TTL.
  return Number.isSafeInteger(ttlSecondsOf(op));
}

function ttlSecondsOf(op: Op): number {
  if (op.$case === 'update') return op.value.ttl?.seconds ?? 0;
  return op.$case === 'put' && op.value.expiry?.$case === 'ttl' ? op.value.expiry.value.seconds : 0;
}
