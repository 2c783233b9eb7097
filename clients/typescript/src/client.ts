import { Attempts, type Progress, type StubCall } from './attempts.ts';
import { type BatchKey, type BatchResult, type Mutation, type OpenItem, runBatch } from './batch.ts';
import { type CompareOptions, type CompareResult, type Condition, compareResultOf } from './condition.ts';
import {
  Counter,
  type CounterOptions,
  type DataTypeCalls,
  type DataTypeOptions,
  Extremum,
  Flag,
  Register,
  SharedSet,
} from './data-types.ts';
import { type Endpoint, Endpoints, type TlsOptions } from './endpoints.ts';
import { alreadyClosed, errorOf, prepared } from './failure.ts';
import type { FoundKey } from './found-key.ts';
import type { Mutation as WireMutation } from './gen/kindred/v1/kv.ts';
import { bucketOf } from './group.ts';
import { acquireLock, type Lock, type LockOptions } from './lock.ts';
import type {
  BatchGetOptions,
  BatchWriteOptions,
  CallOptions,
  DeleteOptions,
  Expiry,
  GetOptions,
  Key,
  PutOptions,
  ReadOptions,
  TouchOptions,
  WriteOptions,
} from './options.ts';
import { wireKey } from './options.ts';
import { Pipeline, type PipelineOptions } from './pipeline.ts';
import { asSent, itemAsSent, itemRequestId, newRequestId, Requests } from './requests.ts';
import type { Resolver } from './resolver.ts';
import {
  type GetResult,
  getResultOf,
  mergedValueOf,
  type TouchResult,
  touchResultOf,
  type WriteOutcomeResult,
  type WriteResult,
  writeOutcomeResultOf,
  writeResultOf,
} from './results.ts';
import type { StreamCalls } from './resumed-stream.ts';
import { type KeyPlacement, Routing } from './routing.ts';
import {
  type CountOptions,
  countKeys,
  type FoundValue,
  type Scan,
  type ScanOptions,
  type ScanValuesOptions,
  scanKeys,
  scanValues,
} from './scan.ts';
import { Session, type SessionOptions } from './session.ts';
import { type Topology, topologyOf, watchTopology } from './topology.ts';
import { type UpdateFunction, type UpdateOptions, type UpdateResult, updateKey } from './update.ts';
import type { ValueLike } from './value.ts';
import { Watch, type WatchOptions } from './watch.ts';

/** Options for a {@link Client}. */
export interface ClientOptions {
  /** The timeout for an operation in milliseconds, including retries. Default: 5,000. */
  readonly timeoutMs?: number | undefined;
  /** The maximum number of attempts per operation. Default: 4. */
  readonly attempts?: number | undefined;
  /** Enables TLS. Default: plaintext connections. */
  readonly tls?: TlsOptions | undefined;
  /**
   * The access token, sent with every call as `authorization: Bearer ...`. If you pass a function, the client calls it to get the
   * token for each request. Sending a token to another machine requires TLS.
   */
  readonly token?: string | (() => string) | undefined;
  /** The default options for reads. */
  readonly read?: Omit<ReadOptions, 'minContext'> | undefined;
  /** The default options for writes. */
  readonly write?: Omit<WriteOptions, 'requestId'> | undefined;
  /** The resolvers that `update` uses to merge siblings, by bucket name. */
  readonly resolvers?: Readonly<Record<string, Resolver>> | undefined;
  /**
   * Sends each request straight to a replica of its key, which saves a network hop. The client then also connects to the node
   * addresses in the cluster's configuration. Default: false.
   */
  readonly directRouting?: boolean | undefined;
}

/**
 * A client for a Kindred cluster. It connects on first use and sends requests to its endpoints round-robin. Every method can throw
 * {@link KindredError}. To address a key group, pass `bucket/group` as the bucket. Close the client when you are done, or declare
 * it with `using`.
 */
export class Client {
  readonly #endpoints: Endpoints;
  readonly #attempts: Attempts;
  readonly #requests: Requests;
  readonly #streamCalls: StreamCalls;
  readonly #routing: Routing;
  readonly #isRoutedDirectly: boolean;
  readonly #resolvers: ReadonlyMap<string, Resolver>;

  /** Creates a client. `endpoints` are node addresses in the form `host:port`. You don't need to list every node. */
  constructor(endpoints: readonly string[], options: ClientOptions = {}) {
    const { token } = options;
    this.#endpoints = new Endpoints(endpoints, options.tls, token !== undefined);
    this.#attempts = new Attempts(this.#endpoints, {
      timeoutMs: options.timeoutMs ?? 5000,
      attempts: options.attempts ?? 4,
      metadata: () =>
        token === undefined
          ? {}
          : { authorization: `Bearer ${typeof token === 'function' ? token() : token}` },
    });
    this.#requests = new Requests(options.read ?? {}, options.write ?? {});
    this.#streamCalls = { endpoints: this.#endpoints, attempts: this.#attempts, requests: this.#requests };
    this.#routing = new Routing(this.#endpoints, this.#attempts);
    this.#isRoutedDirectly = options.directRouting ?? false;
    this.#resolvers = new Map(Object.entries(options.resolvers ?? {}));
  }

  /** Reads a key. The result is a single value, a set of siblings, or absent. */
  async get(bucket: string, key: Key, options: GetOptions = {}): Promise<GetResult> {
    const request = prepared(false, () => this.#requests.get(bucket, key, options));
    const result = await this.#run(bucket, key, undefined, options, async ({ keyValue }, call) =>
      getResultOf(await keyValue.get(request, call)),
    );
    this.#routing.seen(bucket, result.report.topologyEpoch);
    return result;
  }

  /** Stores a value. With a context, the write supersedes exactly the versions that the context covers. */
  async put(bucket: string, key: Key, value: ValueLike, options: PutOptions = {}): Promise<WriteResult> {
    const requestId = options.requestId ?? newRequestId();
    const request = prepared(true, () => this.#requests.put(bucket, key, value, options, requestId));
    const result = await this.#run(bucket, key, requestId, options, async ({ keyValue }, call, progress) =>
      writeResultOf(await keyValue.put(asSent(request, progress), call)),
    );
    this.#routing.seen(bucket, result.report.topologyEpoch);
    return result;
  }

  /** Deletes a key. The delete doesn't remove a value that is written concurrently. */
  async delete(bucket: string, key: Key, options: DeleteOptions = {}): Promise<WriteResult> {
    const requestId = options.requestId ?? newRequestId();
    const request = prepared(true, () => this.#requests.delete(bucket, key, options, requestId));
    return this.#run(bucket, key, requestId, options, async ({ keyValue }, call, progress) =>
      writeResultOf(await keyValue.delete(asSent(request, progress), call)),
    );
  }

  /** Atomically stores a value if the condition is true. Requires a bucket with `conflict_policy: linearizable`. */
  async compareAndSet(
    bucket: string,
    key: Key,
    condition: Condition,
    value: ValueLike,
    options: CompareOptions & Expiry = {},
  ): Promise<CompareResult> {
    const requestId = options.requestId ?? newRequestId();
    const request = prepared(true, () =>
      this.#requests.compareAndSet(bucket, key, condition, value, options, requestId),
    );
    return this.#run(bucket, key, requestId, options, async ({ keyValue }, call, progress) =>
      compareResultOf(await keyValue.put(asSent(request, progress), call), condition, progress),
    );
  }

  /**
   * Stores a value if the key is absent, so only one concurrent caller succeeds. Equivalent to {@link compareAndSet} with `absent`.
   */
  putIfAbsent(
    bucket: string,
    key: Key,
    value: ValueLike,
    options: CompareOptions & Expiry = {},
  ): Promise<CompareResult> {
    return this.compareAndSet(bucket, key, 'absent', value, options);
  }

  /** Atomically deletes a key if the condition is true. Requires a bucket with `conflict_policy: linearizable`. */
  async compareAndDelete(
    bucket: string,
    key: Key,
    condition: Condition,
    options: CompareOptions = {},
  ): Promise<CompareResult> {
    const requestId = options.requestId ?? newRequestId();
    const request = prepared(true, () =>
      this.#requests.compareAndDelete(bucket, key, condition, options, requestId),
    );
    return this.#run(bucket, key, requestId, options, async ({ keyValue }, call, progress) =>
      compareResultOf(await keyValue.delete(asSent(request, progress), call), condition, progress),
    );
  }

  /**
   * Waits for a lock and acquires it. The lock is the key `name` in a bucket with `conflict_policy: linearizable`. Release it when
   * you are done, or declare it with `await using`. Throws KindredError with the reason KEY_EXISTS if the lock is still held after
   * `waitMs`.
   */
  lock(bucket: string, name: string, options: LockOptions = {}): Promise<Lock> {
    return acquireLock(this, bucket, name, options, this.#attempts.defaults.timeoutMs);
  }

  /** Changes a key's expiration time without changing its value. Fails if the key has siblings. */
  async touch(bucket: string, key: Key, options: TouchOptions): Promise<TouchResult> {
    const requestId = options.requestId ?? newRequestId();
    const request = prepared(true, () => this.#requests.touch(bucket, key, options, requestId));
    return this.#run(bucket, key, requestId, options, async ({ keyValue }, call, progress) =>
      touchResultOf(await keyValue.touch(asSent(request, progress), call)),
    );
  }

  /** Reports whether the write with this request ID was applied. `options` specifies how many replicas to query. */
  async writeOutcome(
    bucket: string,
    key: Key,
    requestId: Uint8Array,
    options: Pick<ReadOptions, 'consistency' | 'replicas'> & CallOptions = {},
  ): Promise<WriteOutcomeResult> {
    const request = prepared(false, () => this.#requests.writeOutcome(bucket, key, requestId, options));
    return this.#run(bucket, key, undefined, options, async ({ keyValue }, call) =>
      writeOutcomeResultOf(await keyValue.getWriteOutcome(request, call)),
    );
  }

  /**
   * Reads up to 1,000 keys and yields one result per key, in any order. A failed item is yielded as a result, not thrown. If the
   * call itself fails, throws a KindredError that applies to every item that has no result yet.
   */
  async *batchGet(
    keys: readonly BatchKey[],
    options: BatchGetOptions = {},
  ): AsyncGenerator<BatchResult<GetResult>, void, undefined> {
    const request = prepared(false, () => ({
      keys: keys.map(({ bucket, key }) => wireKey(bucket, key)),
      options: this.#requests.wireReadOptions(options),
    }));
    this.#throwIfClosed(undefined);
    yield* runBatch(
      {
        isWrite: false,
        size: keys.length,
        requestId: () => undefined,
        send: (items, { keyValue }, call) =>
          keyValue.batchGet(
            { ...request, keys: items.flatMap(({ place }) => request.keys[place] ?? []) },
            call,
          ),
        read: ({ result }) => (result === undefined ? undefined : getResultOf(result)),
      },
      this.#attempts,
      options,
    );
  }

  /** Applies up to 1,000 independent writes. Yields results in the same way as {@link batchGet}. */
  async *batchWrite(
    mutations: readonly Mutation[],
    options: BatchWriteOptions = {},
  ): AsyncGenerator<BatchResult<WriteResult>, void, undefined> {
    const batchId = options.requestId ?? newRequestId();
    const requestIds = mutations.map(({ requestId }, place) => requestId ?? itemRequestId(batchId, place));
    const writes = prepared(true, () =>
      mutations.map((mutation, place) =>
        this.#requests.mutation(mutation, options, requestIds[place] as Uint8Array),
      ),
    );
    const writeAsSent = (item: OpenItem): WireMutation[] => {
      const op = writes[item.place];
      return op === undefined ? [] : [{ op: itemAsSent(op, item) }];
    };
    this.#throwIfClosed(requestIds[0]);
    yield* runBatch(
      {
        isWrite: true,
        size: mutations.length,
        requestId: (place) => requestIds[place],
        send: (items, { keyValue }, call) =>
          keyValue.batchWrite({ mutations: items.flatMap(writeAsSent) }, call),
        read: ({ result }) =>
          result === undefined || result.$case === 'update' ? undefined : writeResultOf(result.value),
      },
      this.#attempts,
      options,
    );
  }

  /**
   * Reads a key, resolves its siblings, calls `change`, and writes the result with the context of the read. If it loses a race with
   * another writer, it retries until `timeoutMs` elapses. `change` can be called again, but only if its previous result wasn't
   * applied. Throws ConflictError if the key has siblings and no resolver.
   */
  async update(
    bucket: string,
    key: Key,
    change: UpdateFunction,
    options: UpdateOptions = {},
  ): Promise<UpdateResult> {
    return updateKey(
      {
        get: (call) => this.get(bucket, key, call),
        put: (value, call) => this.put(bucket, key, value, call),
        delete: (call) => this.delete(bucket, key, call),
      },
      change,
      {
        ...options,
        resolver: options.resolver ?? this.#resolvers.get(bucketOf(bucket)),
        timeoutMs: options.timeoutMs ?? this.#attempts.defaults.timeoutMs,
      },
    );
  }

  /**
   * Returns a CRDT counter, which needs no read before a write and never has siblings. Reuse the returned object: while one call is
   * in flight, the counter collects further additions and sends them together in the next call.
   */
  counter(bucket: string, key: Key, options: CounterOptions = {}): Counter {
    return new Counter(this.#dataType(bucket, key, options), options.path ?? [], options.exact ?? false);
  }

  /** Returns a CRDT set of strings. */
  set(bucket: string, key: Key, options: DataTypeOptions = {}): SharedSet {
    return new SharedSet(this.#dataType(bucket, key, options), options.path ?? []);
  }

  /** Returns a CRDT flag. */
  flag(bucket: string, key: Key, options: DataTypeOptions = {}): Flag {
    return new Flag(this.#dataType(bucket, key, options), options.path ?? []);
  }

  /** Returns a register that keeps the latest assigned value. */
  register(bucket: string, key: Key, options: DataTypeOptions = {}): Register {
    return new Register(this.#dataType(bucket, key, options), options.path ?? []);
  }

  /** Returns a max register, a CRDT that keeps the largest value written by any client. */
  maximum(bucket: string, key: Key, options: DataTypeOptions = {}): Extremum {
    return new Extremum(this.#dataType(bucket, key, options), options.path ?? [], 'atLeast');
  }

  /** Returns a min register, a CRDT that keeps the smallest value written by any client. */
  minimum(bucket: string, key: Key, options: DataTypeOptions = {}): Extremum {
    return new Extremum(this.#dataType(bucket, key, options), options.path ?? [], 'atMost');
  }

  /** Creates a session, which provides read-your-writes and monotonic reads at any consistency level. */
  session(options: SessionOptions = {}): Session {
    return new Session(this, options, this.#attempts.defaults);
  }

  /** Creates a pipeline, which multiplexes many operations over a few streams for high throughput. */
  pipeline(options: PipelineOptions = {}): Pipeline {
    const routing = this.#isRoutedDirectly ? this.#routing : undefined;
    return new Pipeline({ ...this.#streamCalls, routing }, options);
  }

  /** Scans the keys of a bucket or group, optionally limited to a range. */
  scan(bucket: string, options: ScanOptions = {}): Scan<FoundKey> {
    return scanKeys(this.#streamCalls, bucket, options);
  }

  /** Works like {@link scan}, but also yields the state of each key. */
  scanValues(bucket: string, options: ScanValuesOptions = {}): Scan<FoundValue> {
    return scanValues(this.#streamCalls, bucket, options);
  }

  /** Counts the keys of a bucket or group, optionally limited to a range. */
  count(bucket: string, options: CountOptions = {}): Promise<number> {
    return countKeys(this.#streamCalls, bucket, options);
  }

  /** Watches a key, range, group or bucket for changes by any client. */
  watch(bucket: string, options: WatchOptions = {}): Watch {
    return new Watch(this.#streamCalls, bucket, options);
  }

  /** Returns the nodes of the cluster. */
  async topology(options: CallOptions = {}): Promise<Topology> {
    this.#throwIfClosed(undefined);
    return this.#attempts.run(
      {
        isWrite: false,
        send: async ({ topology }, call) => topologyOf((await topology.getTopology({}, call)).topology),
      },
      options,
    );
  }

  /**
   * Yields the current topology, and an updated topology whenever a node changes. If the connection breaks, the watch resumes on
   * another node. To stop watching, break out of the loop or abort the signal.
   */
  async *watchTopology(
    options: Pick<CallOptions, 'signal' | 'attempts'> = {},
  ): AsyncGenerator<Topology, void, undefined> {
    this.#throwIfClosed(undefined);
    const attemptsMax = options.attempts ?? this.#attempts.defaults.attempts;
    yield* watchTopology(this.#endpoints, this.#attempts, { signal: options.signal, attemptsMax });
  }

  /** Returns a key's ring position and replicas, computed on the client in the same way as for direct routing. */
  async locate(bucket: string, key: Key): Promise<KeyPlacement> {
    this.#throwIfClosed(undefined);
    return this.#routing.place(bucket, key);
  }

  /** Closes the connections once in-flight operations finish. New operations fail. */
  close(): void {
    this.#endpoints.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  #dataType(bucket: string, key: Key, options: DataTypeOptions): DataTypeCalls {
    return {
      update: async (changes) => {
        const requestId = newRequestId();
        const request = prepared(true, () => this.#requests.update(bucket, key, changes, options, requestId));
        return this.#run(bucket, key, requestId, options, async ({ keyValue }, call, { attempt }) => {
          const sent = { ...request, options: { ...request.options, retry: attempt > 1 } };
          return await keyValue.update(sent, call);
        });
      },
      read: async () => {
        const request = prepared(false, () => this.#requests.get(bucket, key, options.read ?? {}));
        return this.#run(bucket, key, undefined, options, async ({ keyValue }, call) =>
          mergedValueOf(await keyValue.get(request, call)),
        );
      },
    };
  }

  #run<Result>(
    bucket: string,
    key: Key,
    requestId: Uint8Array | undefined,
    options: CallOptions,
    send: (endpoint: Endpoint, call: StubCall, progress: Progress) => Promise<Result>,
  ): Promise<Result> {
    this.#throwIfClosed(requestId);
    const preferred = this.#isRoutedDirectly ? this.#routing.preferred(bucket, key) : undefined;
    return this.#attempts.run({ isWrite: requestId !== undefined, requestId, preferred, send }, options);
  }

  #throwIfClosed(requestId: Uint8Array | undefined): void {
    if (!this.#endpoints.isClosed) return;
    const isWrite = requestId !== undefined;
    throw errorOf(alreadyClosed('the client'), { isWrite, requestId, attempts: 0, isUncertain: false });
  }
}
