/** Runs the RPCs that address a single key, and transactions, with routing, batching and retries. */

import type { Attempts, Progress, StubCall } from './attempts.ts';
import type { BatchKey } from './batch.ts';
import { SMALL_BYTES_MAX } from './call-window.ts';
import type { Endpoints } from './endpoints.ts';
import { prepared, throwIfClosed } from './failure.ts';
import type {
  DeleteRequest,
  GetRequest,
  GetWriteOutcomeRequest,
  KeyValueServiceClient,
  PutRequest,
  TouchRequest,
  TransactRequest,
  TransactResponse,
  UpdateRequest,
} from './gen/kindred/v1/kv.ts';
import { ConsistencyLevel, type WriteReport } from './gen/kindred/v1/types.ts';
import type { CallOptions, Key } from './options.ts';
import type { Op } from './pipeline-stream.ts';
import { asSent, isMarkedRetry, type Requests, withOptionsOf } from './requests.ts';
import type { Routing } from './routing.ts';
import type { KeyWrite } from './start-deadline.ts';

interface KeyRequests {
  get: GetRequest;
  put: PutRequest;
  delete: DeleteRequest;
  update: UpdateRequest;
  touch: TouchRequest;
  getWriteOutcome: GetWriteOutcomeRequest;
}

type Method = keyof KeyRequests;
type ResponseOf<Name extends Method> = Awaited<ReturnType<KeyValueServiceClient[Name]>>;
type Stub<Name extends Method> = (request: KeyRequests[Name], call: StubCall) => Promise<ResponseOf<Name>>;

/** Returns the request that an attempt sends, for each method. */
const attemptOf: {
  readonly [Name in Method]: (request: KeyRequests[Name], progress: Progress) => KeyRequests[Name];
} = {
  get: (request) => request,
  put: asSent,
  delete: asSent,
  update: asSent,
  touch: asSent,
  getWriteOutcome: (request) => request,
};

const firstAttempt: Progress = { attempt: 1, isUncertain: false };

export interface KeyCallsDependencies {
  readonly endpoints: Endpoints;
  readonly attempts: Attempts;
  readonly requests: Requests;
  readonly routing: Routing;
}

export class KeyCalls {
  readonly #deps: KeyCallsDependencies;
  readonly #batching: boolean | undefined;

  /** If `batching` is undefined, only calls that can be retried are batched, because a failed stream would fail the others. */
  constructor(dependencies: KeyCallsDependencies, batching: boolean | undefined) {
    this.#deps = dependencies;
    this.#batching = batching;
  }

  /** Sends the request that `build` returns, and passes its response to `convert`. `requestId` is undefined for reads. */
  run<Name extends Method, Result>(
    method: Name,
    bucket: string,
    key: Key,
    requestId: Uint8Array | undefined,
    options: CallOptions,
    build: () => KeyRequests[Name],
    convert: (response: ResponseOf<Name>, progress: Progress) => Result,
  ): Promise<Result> {
    const { endpoints, attempts, requests, routing } = this.#deps;
    const isWrite = requestId !== undefined;
    const read: typeof convert = (response, progress) => {
      const { report } = response as { report?: WriteReport };
      if (isWrite && report?.achieved === ConsistencyLevel.CONSISTENCY_LEVEL_LINEARIZABLE)
        routing.wroteLinearizable(bucket);
      return convert(response, progress);
    };
    let first: KeyRequests[Name] | undefined;
    return requests.linearizable.retried(bucket, () => {
      const built = prepared(isWrite, build);
      const request = first === undefined ? built : withOptionsOf(first, built);
      first = request;
      const isResent = isWrite && isMarkedRetry(request as PutRequest);
      throwIfClosed(endpoints, requestId, isResent);
      const isLease =
        (method === 'touch' || method === 'delete') && isLeaseCall(request as TouchRequest | DeleteRequest);
      const valueBytes = (request as KeyWrite).value?.data.length ?? 0;
      const mayBatch =
        !isLease && method !== 'touch' && method !== 'getWriteOutcome' && this.#mayBatch(options, valueBytes);
      const position = mayBatch ? attempts.nextRunPosition() : undefined;
      return attempts.run(
        {
          isWrite,
          requestId,
          isResent,
          isLease,
          takesLock: (request as PutRequest).waiterId !== undefined,
          keyWrite: isWrite ? (request as KeyWrite) : undefined,
          staysInRegion: method === 'update',
          preferred: routing.preferred(bucket, key, position, isWrite) ?? endpoints.connectedAt(position),
          batchable: mayBatch
            ? { op: () => ({ $case: method, value: attemptOf[method](request, firstAttempt) }) as Op, read }
            : undefined,
          send: async (endpoint, call, progress) => {
            const reserved = isLease ? endpoint.leases.reserve() : undefined;
            const { keyValue } = reserved?.stubs ?? endpoint;
            try {
              const sent = attemptOf[method](request, progress);
              return read(await (keyValue[method] as Stub<Name>)(sent, call), progress);
            } finally {
              reserved?.release();
            }
          },
        },
        options,
      );
    });
  }

  /** Sends a transaction to the leader of the first key that it writes, if it writes any. */
  async transact(
    request: TransactRequest,
    first: BatchKey | undefined,
    options: CallOptions,
  ): Promise<TransactResponse> {
    const { endpoints, attempts, routing } = this.#deps;
    let valueBytes = 0;
    for (const { op } of request.mutations)
      if (op?.$case === 'put') valueBytes += op.value.value?.data.length ?? 0;
    const mayBatch = first !== undefined && this.#mayBatch(options, valueBytes);
    const position = mayBatch ? attempts.nextRunPosition() : undefined;
    const response = await attempts.run(
      {
        isWrite: true,
        isIdempotent: true,
        requestId: request.options?.requestId,
        isResent: request.mutations.length > 0 && request.options?.requestIdGenerated !== true,
        valueBytes,
        preferred:
          (first && routing.preferred(first.bucket, first.key, position, true)) ??
          endpoints.connectedAt(position),
        batchable: mayBatch
          ? { op: () => ({ $case: 'transact', value: request }), read: (result: TransactResponse) => result }
          : undefined,
        send: ({ keyValue }, call, { attempt }) =>
          keyValue.transact(
            attempt > 1 ? { ...request, options: { ...request.options, retry: true } } : request,
            call,
          ),
      },
      options,
    );
    if (first !== undefined) routing.wroteLinearizable(first.bucket);
    return response;
  }

  #mayBatch({ attempts = this.#deps.attempts.defaults.attempts }: CallOptions, valueBytes: number): boolean {
    return valueBytes <= SMALL_BYTES_MAX && (this.#batching ?? attempts > 1);
  }
}

/** Reports whether a request has the form in which a lock's holder renews or releases it. */
function isLeaseCall(request: TouchRequest | DeleteRequest): boolean {
  const strength = request.options?.strength;
  return (
    strength?.$case === 'consistency' &&
    strength.value === ConsistencyLevel.CONSISTENCY_LEVEL_LINEARIZABLE &&
    ('context' in request ? request.context.length > 0 : request.causality?.$case === 'context')
  );
}
