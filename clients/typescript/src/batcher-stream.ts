/** One short-lived Pipeline stream that carries batched calls on an endpoint's main connection. */

import type { Channel } from '@grpc/grpc-js';
import { OperationResult, PipelineResponse } from './gen/kindred/v1/kv.ts';
import { type Op, OVERHEAD_BYTES, PipelineStream, type StreamOutcome } from './pipeline-stream.ts';
import type { RetryBudget } from './retry-budget.ts';

/** The part of a batcher that its streams use. */
export interface StreamOwner {
  readonly address: string;
  readonly channel: Channel;
  readonly isClosed: boolean;
  /** Called when calls leave the stream. */
  onCompleted(calls: number): void;
  onResponse(): void;
  onLargeResult(kind: Op['$case']): void;
  onEnd(stream: BatcherStream, isHealthy: boolean): void;
  /** Called when a result is malformed. */
  onFailure(): void;
}

/** A stream accepts calls only briefly, so it never reaches a proxy's idle timeout or a node's maximum connection age. */
const LIFETIME_MS = 1000;
/** An open stream keeps the process alive, so it stops accepting calls after this long without one. */
const IDLE_MS = 100;
/** How long to wait for an endpoint to end a stream that has no calls. */
const END_MS_MAX = 10_000;
/** By default, nginx rejects a stream after 1 MB. */
const STREAM_BYTES_MAX = 512 * 1024;
const MESSAGE_BYTES_MAX = 32 * 1024;
/** Larger results would delay the results behind them. */
const RESULT_BYTES_MAX = 64 * 1024;
/** A decoded value keeps its whole message in memory, so values are copied out of larger messages. */
const SHARED_BYTES_MAX = 8 * 1024;

export class BatcherStream {
  readonly #owner: StreamOwner;
  readonly #stream: PipelineStream;
  readonly #timer: NodeJS.Timeout;
  readonly #openedMs = performance.now();
  #addedMs = this.#openedMs;
  #bytes = 0;
  #isAbandoned = false;

  private constructor(owner: StreamOwner, authorization: string | undefined) {
    this.#owner = owner;
    this.#stream = new PipelineStream({
      address: owner.address,
      channel: owner.channel,
      authorization,
      messageBytesMax: MESSAGE_BYTES_MAX,
      decode: (bytes) => this.#decode(bytes),
      onCompleted: (calls) => owner.onCompleted(calls),
      onMalformedResult: () => owner.onFailure(),
      onEnd: (isClean) => {
        clearInterval(this.#timer);
        owner.onEnd(this, isClean || this.#isAbandoned);
      },
    });
    this.#timer = setInterval(() => this.#check(), IDLE_MS).unref();
  }

  /** Returns undefined if gRPC rejects the call, for example because the token is malformed. The unary RPC reports the error. */
  static open(owner: StreamOwner, authorization: string | undefined): BatcherStream | undefined {
    try {
      return new BatcherStream(owner, authorization);
    } catch {
      return undefined;
    }
  }

  get authorization(): string | undefined {
    return this.#stream.authorization;
  }

  /** True if no call was ever added. */
  get isEmpty(): boolean {
    return this.#bytes === 0;
  }

  /** Reports whether the stream accepts another call, and retires it if it doesn't. */
  accepts(nowMs: number): boolean {
    const isOld = nowMs - this.#openedMs >= LIFETIME_MS || nowMs - this.#addedMs >= IDLE_MS;
    if (isOld || this.#bytes >= STREAM_BYTES_MAX) this.retire();
    return !this.#stream.isRetired;
  }

  add(kind: Op['$case'], encoded: Uint8Array, budget: RetryBudget, nowMs: number): Promise<StreamOutcome> {
    this.#addedMs = nowMs;
    this.#bytes += encoded.length + OVERHEAD_BYTES;
    return this.#stream.add(kind, () => encoded, budget);
  }

  retire(): void {
    this.#stream.retire();
  }

  /** Cancels a retired stream that no caller is waiting for, so that the node doesn't start the calls that were abandoned. */
  #check(): void {
    const nowMs = performance.now();
    if (this.accepts(nowMs) || this.#stream.waiting > 0) return;
    this.#isAbandoned ||= this.#stream.hasPending || this.#owner.isClosed;
    if (this.#isAbandoned || nowMs - this.#openedMs >= END_MS_MAX) this.#stream.cancel();
  }

  #decode(bytes: Buffer): PipelineResponse {
    const response = PipelineResponse.decode(bytes);
    this.#owner.onResponse();
    if (bytes.length <= SHARED_BYTES_MAX) return response;
    for (const one of response.results) {
      const { result } = one;
      if (result === undefined) continue;
      if (bytes.length > RESULT_BYTES_MAX && OperationResult.encode(one).finish().length > RESULT_BYTES_MAX)
        this.#owner.onLargeResult(result.$case);
      if (result.$case !== 'get') continue;
      for (const { body } of result.value.versions)
        if (body?.$case === 'value') body.value.data = new Uint8Array(body.value.data);
    }
    return response;
  }
}
