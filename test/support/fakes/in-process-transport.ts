/**
 * A `ClientTransport` that calls the real client service in-process, backed by an in-memory coordination. It behaves like a correct
 * store without a network. Messages are still encoded, and requests and responses may be lost.
 */

import type { Bucket } from '../../../src/core/layout/bucket.ts';
import type { Env } from '../../../src/env/env.ts';
import {
  type BatchGetRequest,
  type BatchGetResponse,
  type BatchWriteRequest,
  type BatchWriteResponse,
  type DeleteRequest,
  type DeleteResponse,
  type GetRequest,
  type GetResponse,
  type GetWriteOutcomeRequest,
  type GetWriteOutcomeResponse,
  KeyValueServiceDefinition,
  type Operation,
  type OperationResult,
  type PipelineResponse,
  type PutRequest,
  type PutResponse,
  type TouchRequest,
  type TouchResponse,
  type UpdateRequest,
  type UpdateResponse,
} from '../../../src/gen/kindred/v1/kv.ts';
import type { DuplexCall, DuplexListener, StreamingCall } from '../../../src/grpc-server/service.ts';
import { StatusError } from '../../../src/grpc-server/status.ts';
import type { CallOptions, CallResult, ClientTransport } from '../../workload/client-transport.ts';
import { type MemoryKeyValue, memoryKeyValue } from '../services/memory-key-value.ts';
import type { SeededRandom } from './seeded-random.ts';

export interface InProcessStoreOptions {
  readonly clusterId: string;
  readonly buckets: readonly Bucket[];
  /** The percentage of requests, and of responses, that are lost. */
  readonly lossPercent: number;
}

/** One store shared by any number of transports. */
export interface InProcessStore extends MemoryKeyValue {
  readonly random: SeededRandom;
  readonly options: InProcessStoreOptions;
  // biome-ignore lint/suspicious/noExplicitAny: handlers are keyed by method name
  readonly handlers: Readonly<Record<string, any>>;
}

export async function inProcessStore(
  env: Env,
  random: SeededRandom,
  options: InProcessStoreOptions,
): Promise<InProcessStore> {
  const node = await memoryKeyValue(
    { env, buckets: options.buckets, settings: { 'cluster.id': options.clusterId } },
    { limits: { requestMs: 5_000, requestMsMax: 10_000 } },
  );
  return { ...node, random, options, handlers: node.keyValue.service.handlers };
}

type MethodName = keyof typeof KeyValueServiceDefinition.methods;

const deadlineExceeded = 4;

export class InProcessTransport implements ClientTransport {
  readonly node: string;
  readonly #store: InProcessStore;

  constructor(node: string, store: InProcessStore) {
    this.node = node;
    this.#store = store;
  }

  get(request: GetRequest, options: CallOptions): Promise<CallResult<GetResponse>> {
    return this.#unary('get', request, options);
  }

  put(request: PutRequest, options: CallOptions): Promise<CallResult<PutResponse>> {
    return this.#unary('put', request, options);
  }

  delete(request: DeleteRequest, options: CallOptions): Promise<CallResult<DeleteResponse>> {
    return this.#unary('delete', request, options);
  }

  touch(request: TouchRequest, options: CallOptions): Promise<CallResult<TouchResponse>> {
    return this.#unary('touch', request, options);
  }

  update(request: UpdateRequest, options: CallOptions): Promise<CallResult<UpdateResponse>> {
    return this.#unary('update', request, options);
  }

  writeOutcome(
    request: GetWriteOutcomeRequest,
    options: CallOptions,
  ): Promise<CallResult<GetWriteOutcomeResponse>> {
    return this.#unary('getWriteOutcome', request, options);
  }

  batchGet(
    request: BatchGetRequest,
    options: CallOptions,
    onItem: (item: BatchGetResponse) => void,
  ): Promise<CallResult<undefined>> {
    return this.#serverStream('batchGet', request, options, onItem);
  }

  batchWrite(
    request: BatchWriteRequest,
    options: CallOptions,
    onItem: (item: BatchWriteResponse) => void,
  ): Promise<CallResult<undefined>> {
    return this.#serverStream('batchWrite', request, options, onItem);
  }

  pipeline(
    operations: readonly Operation[],
    options: CallOptions,
    onResult: (result: OperationResult) => void,
  ): Promise<CallResult<undefined>> {
    return this.#call(options, (arrived) => {
      const state: { listener: DuplexListener<unknown> | undefined } = { listener: undefined };
      return new Promise((resolve) => {
        const call: DuplexCall<unknown, PipelineResponse> = {
          ...this.#circumstances('pipeline', options, 0),
          listen: (listener) => {
            state.listener = listener;
          },
          keep: () => {},
          pause: () => {},
          resume: () => {},
          send: (message) => {
            const { results } = this.#passed('pipeline', 'responseType', message) as PipelineResponse;
            arrived(() => {
              for (const result of results) onResult(result);
            });
            return true;
          },
          end: () => resolve(undefined),
          fail: (item) => {
            throw new StatusError(item);
          },
        };
        this.#store.handlers['pipeline'](call);
        const message = this.#passed('pipeline', 'requestType', { operations });
        state.listener?.message(message, 100, 100);
        state.listener?.halfClosed();
      });
    });
  }

  #unary<A>(method: MethodName, request: unknown, options: CallOptions): Promise<CallResult<A>> {
    return this.#call<A>(options, async () => {
      const call = this.#circumstances(method, options, 100);
      const response = await this.#store.handlers[method](this.#passed(method, 'requestType', request), call);
      return this.#passed(method, 'responseType', response) as A;
    });
  }

  #serverStream<A>(
    method: MethodName,
    request: unknown,
    options: CallOptions,
    onItem: (item: A) => void,
  ): Promise<CallResult<undefined>> {
    return this.#call(options, async (arrived) => {
      const call: StreamingCall<unknown> = {
        ...this.#circumstances(method, options, 100),
        send: (response) => {
          const item = this.#passed(method, 'responseType', response) as A;
          arrived(() => onItem(item));
          return undefined;
        },
        hasRoomFor: () => true,
        onCancel: () => {},
        movedMs: 0,
        reset: () => {},
        stop: () => {},
        keepOpen: () => {},
        abort: () => {},
      };
      await this.#store.handlers[method](this.#passed(method, 'requestType', request), call);
      return undefined;
    });
  }

  #circumstances(method: string, { timeoutMs }: CallOptions, requestBytes: number): DuplexCallHead {
    const arrivedMs = this.#store.env.clock.monotonicMs();
    const deadlineMs = arrivedMs + timeoutMs * 0.9;
    return {
      method,
      arrivedMs,
      deadlineMs,
      requestBytes,
      isRetry: false,
      cancelled: false,
      caller: undefined,
      address: undefined,
      rights: undefined,
    };
  }

  /** Encodes and decodes a message, as the network would. */
  #passed(method: MethodName, side: 'requestType' | 'responseType', message: unknown): unknown {
    const codec = KeyValueServiceDefinition.methods[method][side] as {
      encode(message: unknown): { finish(): Uint8Array };
      decode(bytes: Uint8Array): unknown;
    };
    return codec.decode(codec.encode(message).finish());
  }

  /** Simulates a round trip with latency and loss. `arrived` runs its task when that part of the response arrives. */
  #call<A>(
    { timeoutMs }: CallOptions,
    serve: (arrived: (task: () => void) => void) => Promise<A>,
  ): Promise<CallResult<A>> {
    const { env, random, options } = this.#store;
    return new Promise((resolve) => {
      let over = false;
      const finish = (result: CallResult<A>): void => {
        if (over) return;
        over = true;
        deadline.cancel();
        resolve(result);
      };
      const deadline = env.timers.after(timeoutMs, () =>
        finish({ kind: 'failed', code: deadlineExceeded, message: 'deadline', detail: undefined }),
      );
      if (random.percent(options.lossPercent)) return;
      const responseIsLost = random.percent(options.lossPercent);
      const backMs = random.between(1, 10);
      env.timers.after(random.between(1, 10), () => {
        const arrived = (task: () => void): void => {
          if (responseIsLost) return;
          env.timers.after(backMs, () => {
            if (!over) task();
          });
        };
        serve(arrived).then(
          (response) => arrived(() => finish({ kind: 'answered', response })),
          (error: unknown) => {
            if (!(error instanceof StatusError)) throw error;
            arrived(() => finish({ kind: 'failed', ...error.item }));
          },
        );
      });
    });
  }
}

type DuplexCallHead = Pick<
  DuplexCall<unknown, unknown>,
  | 'method'
  | 'arrivedMs'
  | 'deadlineMs'
  | 'requestBytes'
  | 'isRetry'
  | 'cancelled'
  | 'caller'
  | 'address'
  | 'rights'
>;
