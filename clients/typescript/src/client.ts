import { captured } from './arguments.ts';
import { Attempts } from './attempts.ts';
import type { BatchKey, Mutation } from './batch.ts';
import { batchGet, batchWrite } from './batch-calls.ts';
import type { Batch, BatchStream } from './batch-results.ts';
import { isGrpcInstrumented } from './batcher.ts';
import { Bucket } from './bucket.ts';
import type { BucketOptions } from './bucket-types.ts';
import { GRACE_MS } from './call-window.ts';
import { checkOptions, described, optionsProblem, type Shape, shapes } from './check-options.ts';
import { type CompareOptions, type CompareResult, type Condition, compareResultOf } from './condition.ts';
import {
  Counter,
  type CounterOptions,
  type DataTypeCalls,
  type DataTypeOptions,
  Extremum,
  Flag,
  Register,
  SharedMap,
  SharedSet,
} from './data-types.ts';
import {
  type DeletePrefixOptions,
  type DeletePrefixResult,
  type DeleteRangeOptions,
  deletePrefix,
  deleteRange,
} from './delete-prefix.ts';
import { Endpoints, type TlsOptions } from './endpoints.ts';
import { type BucketSettings, ensureBucket } from './ensure-bucket.ts';
import { settingsFromEnvironment } from './environment.ts';
import { InvalidArgument } from './error.ts';
import { prepared, throwIfClosed } from './failure.ts';
import { bucketOf } from './group.ts';
import {
  getHistory,
  type History,
  type HistoryOptions,
  type RevertOptions,
  type RevertPrefixOptions,
  type RevertPrefixResult,
  type RevertResult,
  revertKey,
  revertPrefix,
} from './history.ts';
import { KeyCalls } from './key-calls.ts';
import { LinearizableBuckets } from './linearizable-buckets.ts';
import { acquireLock, type Lock, type LockOptions } from './lock.ts';
import { lockQueue } from './lock-queue.ts';
import { MemberWatch } from './member-watch.ts';
import {
  type BatchGetOptions,
  type BatchWriteOptions,
  type CallOptions,
  type DeleteOptions,
  type Expiry,
  type GetOptions,
  type Key,
  keyBytes,
  type PutOptions,
  type ReadOptions,
  type TouchOptions,
  type WriteOptions,
} from './options.ts';
import { Pipeline, type PipelineOptions } from './pipeline.ts';
import { checkRegions, type RegionOptions } from './regions.ts';
import { Requests, requestIdOf } from './requests.ts';
import type { Resolver } from './resolver.ts';
import {
  type GetResult,
  getResultOf,
  type KeyState,
  storedCrdtOf,
  type TouchResult,
  touchResultOf,
  type WriteOutcomeResult,
  type WriteResult,
  withRequestedState,
  writeOutcomeResultOf,
  writeResultOf,
} from './results.ts';
import type { StreamCalls } from './resumed-stream.ts';
import { type KeyPlacement, Routing } from './routing.ts';
import {
  type CountOptions,
  countKeys,
  type FoundValue,
  type GroupsOptions,
  type ListedKey,
  type Scan,
  type ScanKeysOptions,
  type ScanValuesOptions,
  scanGroups,
  scanKeys,
  scanValues,
} from './scan.ts';
import { Session, type SessionOptions } from './session.ts';
import { StartQueue } from './start-queue.ts';
import { type Topology, topologyOf, watchTopology } from './topology.ts';
import { type TraceContext, traceHeaders } from './trace-context.ts';
import { getTogether, Transaction } from './transaction.ts';
import {
  type AsyncUpdateOptions,
  type UpdateFunction,
  type UpdateOptions,
  type UpdateResult,
  updateKey,
} from './update.ts';
import { UpdateLevels } from './update-levels.ts';
import { UpdateQueue } from './update-queue.ts';
import { type ParsedUrl, parseUrl } from './url.ts';
import type { ValueLike } from './value.ts';
import { Watch, type WatchOptions, WatchStream } from './watch.ts';

/** Options for a {@link Client}. */
export interface ClientOptions extends RegionOptions {
  /**
   * The timeout for an operation in milliseconds, including retries. Default: 5,000, plus up to a minute in which the call waits for
   * the client's other calls to succeed.
   */
  readonly timeoutMs?: number | undefined;
  /** The maximum number of attempts per operation. Default: 4. */
  readonly attempts?: number | undefined;
  /** Enables TLS. Default: plaintext connections, unless the URL starts with `kindreds://`. */
  readonly tls?: TlsOptions | undefined;
  /**
   * The access token, sent with every call as `authorization: Bearer ...`. If you pass a function, the client calls it to get the
   * token for each request. Sending a token to another machine requires TLS.
   */
  readonly token?: string | (() => string) | undefined;
  /** The default options for reads. Default levels don't apply to linearizable buckets. */
  readonly read?: Omit<ReadOptions, 'minContext'> | undefined;
  /** The default options for writes. They don't apply to linearizable buckets. */
  readonly write?: Omit<WriteOptions, 'requestId'> | undefined;
  /** The resolvers that `update` and typed buckets use to merge siblings, by bucket name. */
  readonly resolvers?: Readonly<Record<string, Resolver>> | undefined;
  /**
   * Sends each request straight to a replica of its key, which saves a network hop. The client then also connects to the node
   * addresses in the cluster's configuration. By default, the client discovers the other nodes only if the cluster recognizes its
   * endpoints or permits it, and routes to replicas only if that keeps its batches large. With `false`, it uses only its endpoints.
   */
  readonly directRouting?: boolean | undefined;
  /**
   * Lets concurrent gets, writes and transactions share a stream to each node, which saves CPU time on both sides. No call
   * waits for a batch to fill, and each call keeps its own timeout, retries and error. Default: true, except for calls with
   * `attempts: 1`, or if a library such as OpenTelemetry instruments gRPC.
   */
  readonly batching?: boolean | undefined;
  /**
   * Returns the current W3C trace context, so that the cluster's spans join your trace. The client calls it when an operation starts,
   * and sends the result with every attempt, including in batches and pipelines.
   */
  readonly traceContext?: (() => TraceContext | undefined) | undefined;
}

/**
 * A client for a Kindred cluster. It connects on first use and spreads requests over its endpoints. Every method can throw
 * {@link KindredError}. To address a key group, pass `bucket/group` as the bucket. Close the client when you are done, or declare
 * it with `using`.
 */
export class Client {
  readonly #endpoints: Endpoints;
  readonly #attempts: Attempts;
  readonly #requests: Requests;
  readonly #streamCalls: StreamCalls;
  readonly #routing: Routing;
  readonly #keyCalls: KeyCalls;
  readonly #updateLevels: UpdateLevels;
  readonly #updateQueue = new UpdateQueue();
  readonly #resolvers: ReadonlyMap<string, Resolver>;

  /**
   * Creates a client from a URL such as `kindred://a:7400,b:7400` (or `kindreds://` for TLS), or from addresses in the form
   * `host:port`. You don't need to list every node. Throws TypeError if an address or an option is invalid.
   */
  constructor(endpoints: string | readonly string[], options: ClientOptions = {}) {
    checkClientOptions(options);
    if (typeof endpoints !== 'string' && !Array.isArray(endpoints)) {
      throw new TypeError(
        `the endpoints must be a URL such as kindred://127.0.0.1:7400 or an array of addresses, but got ${described(endpoints)}`,
      );
    }
    const { token, traceContext, read = {}, write = {} } = options;
    const target: ParsedUrl =
      typeof endpoints === 'string' ? parseUrl(endpoints) : { endpoints, isTls: false };
    const tls = options.tls ?? (target.isTls ? {} : undefined);
    const { region = target.region, failover = target.failover, onRegionChange } = options;
    checkRegions({ region, failover });
    this.#updateLevels = new UpdateLevels(region, [read.consistency, write.consistency]);
    const timeoutMs = options.timeoutMs ?? 5000;
    this.#endpoints = new Endpoints(target.endpoints, tls, token !== undefined, timeoutMs);
    this.#attempts = new Attempts(
      this.#endpoints,
      {
        timeoutMs,
        graceMs: options.timeoutMs === undefined ? GRACE_MS : 0,
        attempts: options.attempts ?? 4,
        trace: traceContext && (() => traceHeaders(traceContext())),
        metadata: () =>
          token === undefined
            ? {}
            : { authorization: `Bearer ${typeof token === 'function' ? token() : token}` },
      },
      { region, failover, onRegionChange },
    );
    const hasDefaults = [read, write].flatMap(Object.values).some((value) => value !== undefined);
    this.#requests = new Requests(read, write, new LinearizableBuckets(this.#attempts, hasDefaults));
    this.#streamCalls = {
      endpoints: this.#endpoints,
      attempts: this.#attempts,
      requests: this.#requests,
      watchQueue: new StartQueue(),
      followMembers: (bucket) => members.follow(bucket),
    };
    // Instrumentation would miss the batched calls, and would record the placement lookups.
    const isInstrumented = isGrpcInstrumented();
    const {
      directRouting = isInstrumented ? false : undefined,
      batching = isInstrumented ? false : undefined,
    } = options;
    const mode = directRouting === undefined ? 'auto' : directRouting ? 'direct' : 'round-robin';
    this.#routing = new Routing(this.#endpoints, this.#attempts, mode);
    const members = new MemberWatch(this.#streamCalls, this.#routing);
    this.#keyCalls = new KeyCalls({ ...this.#streamCalls, routing: this.#routing }, batching);
    this.#resolvers = new Map(Object.entries(options.resolvers ?? {}));
  }

  /**
   * Creates a client from the environment variables that the `kindred` command reads: KINDRED_ENDPOINT (default: 127.0.0.1:7400),
   * KINDRED_CA, KINDRED_CERT, KINDRED_KEY and KINDRED_TOKEN. It also reads KINDRED_REGION and KINDRED_FAILOVER.
   * `options` takes precedence. Throws TypeError if a variable is invalid.
   */
  static fromEnv(options: ClientOptions = {}): Client {
    checkClientOptions(options);
    const { url, ...settings } = settingsFromEnvironment(process.env, options);
    return new Client(url, { ...options, ...settings });
  }

  /** Returns a typed view of a bucket or key group, which stores values as JSON by default. This doesn't create the bucket. */
  bucket<T = unknown>(name: string, options: BucketOptions<T> = {}): Bucket<T> {
    return new Bucket(
      {
        client: this,
        transaction: (encode) => new Transaction(this.#streamCalls, this.#keyCalls, name, encode),
        resolver: this.#resolvers.get(prepared(false, () => bucketOf(name))),
        update: (key, change, update) => this.#update(name, key, change, update, true),
        watchStream: (watch) => new WatchStream(this.#streamCalls, name, watch),
      },
      name,
      options,
    );
  }

  /**
   * Creates a bucket unless it exists, and returns true if this call is known to have created it. Fails with FAILED_PRECONDITION if
   * the existing bucket differs from `settings`. Any number of processes can call this concurrently, in which case more than one
   * may get true. The default timeout is 30 seconds.
   */
  ensureBucket(name: string, settings: BucketSettings = {}, options: CallOptions = {}): Promise<boolean> {
    return ensureBucket(this.#streamCalls, name, settings, options);
  }

  /** Reads a key. The result is a single value, a set of siblings, or absent. */
  async get(bucket: string, key: Key, options: GetOptions = {}): Promise<GetResult> {
    checkOptions(options, shapes.get, false);
    const build = () => this.#requests.get(bucket, key, options);
    const result = await this.#keyCalls.run('get', bucket, key, undefined, options, build, getResultOf);
    this.#routing.seen(bucket, result.report.topologyEpoch);
    return result;
  }

  /** Stores a value. With a context, the write supersedes exactly the versions that the context covers. */
  async put(bucket: string, key: Key, value: ValueLike, options: PutOptions = {}): Promise<WriteResult> {
    const requestId = checkedRequestId(options, shapes.put);
    const build = () => this.#requests.put(bucket, key, value, options, requestId);
    const result = await this.#keyCalls.run('put', bucket, key, requestId, options, build, writeResultOf);
    this.#routing.seen(bucket, result.report.topologyEpoch);
    return withRequestedState(result, options);
  }

  /** Deletes a key. The delete doesn't remove a value that is written concurrently. */
  async delete(bucket: string, key: Key, options: DeleteOptions = {}): Promise<WriteResult> {
    const requestId = checkedRequestId(options, shapes.delete);
    const build = () => this.#requests.delete(bucket, key, options, requestId);
    const result = await this.#keyCalls.run('delete', bucket, key, requestId, options, build, writeResultOf);
    return withRequestedState(result, options);
  }

  /** Atomically stores a value if the condition is true. Requires a bucket with `conflict_policy: linearizable`. */
  async compareAndSet(
    bucket: string,
    key: Key,
    condition: Condition,
    value: ValueLike,
    options: CompareOptions & Expiry = {},
  ): Promise<CompareResult> {
    const requestId = checkedRequestId(options, shapes.compareAndSet);
    const build = () => this.#requests.compareAndSet(bucket, key, condition, value, options, requestId);
    return this.#keyCalls.run('put', bucket, key, requestId, options, build, (response, progress) =>
      compareResultOf(response, condition, progress),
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
    const requestId = checkedRequestId(options, shapes.compareAndDelete);
    const build = () => this.#requests.compareAndDelete(bucket, key, condition, options, requestId);
    return this.#keyCalls.run('delete', bucket, key, requestId, options, build, (response, progress) =>
      compareResultOf(response, condition, progress),
    );
  }

  /** Starts building a transaction, which checks and changes several keys of a linearizable bucket atomically. */
  transaction(bucket: string): Transaction<ValueLike> {
    return new Transaction(this.#streamCalls, this.#keyCalls, bucket, (_, value) => value);
  }

  /** Reads 1 to 100 keys of a linearizable bucket as they were at a single instant. A counter has the state `merged`. */
  getTogether(bucket: string, keys: readonly Key[], options: CallOptions = {}): Promise<KeyState[]> {
    return getTogether(this.#streamCalls, bucket, keys, options);
  }

  /**
   * Waits for a lock and acquires it. The lock is the key `name` in a bucket with `conflict_policy: linearizable`. Release it when
   * you are done, or declare it with `await using`. Throws KindredError with the reason KEY_EXISTS if the lock is still held after
   * `waitMs`.
   */
  async lock(bucket: string, name: string, options: LockOptions = {}): Promise<Lock> {
    const queue = lockQueue(this.#streamCalls, this.#keyCalls, bucket, name);
    const stopFollowing = this.#streamCalls.followMembers(bucket);
    let lock: Lock | undefined;
    try {
      lock = await acquireLock(this, queue, bucket, name, options, this.#attempts.defaults.timeoutMs);
      if (options.renew !== false) this.#endpoints.connectForRenewals();
      return lock;
    } finally {
      // A lock that isn't renewed must not keep the process alive.
      if (lock === undefined || options.renew === false) stopFollowing();
      else lock.signal.addEventListener('abort', stopFollowing, { once: true });
    }
  }

  /** Changes a key's expiration time without changing its value. Fails if the key has siblings. */
  async touch(bucket: string, key: Key, options: TouchOptions): Promise<TouchResult> {
    const requestId = checkedRequestId(options, shapes.touch);
    const build = () => this.#requests.touch(bucket, key, options, requestId);
    const result = await this.#keyCalls.run('touch', bucket, key, requestId, options, build, touchResultOf);
    return withRequestedState(result, options);
  }

  /** Reports whether the write with this request ID was applied. `options` specifies how many replicas to query. */
  async writeOutcome(
    bucket: string,
    key: Key,
    requestId: Uint8Array,
    options: Pick<ReadOptions, 'consistency' | 'replicas'> & CallOptions = {},
  ): Promise<WriteOutcomeResult> {
    checkOptions(options, shapes.get, false);
    const build = () => this.#requests.writeOutcome(bucket, key, requestId, options);
    return this.#keyCalls.run(
      'getWriteOutcome',
      bucket,
      key,
      undefined,
      options,
      build,
      writeOutcomeResultOf,
    );
  }

  /** Reads up to 1,000 keys. Iterate over the batch to get each result as it arrives. See also {@link Bucket.getMany}. */
  batchGet(keys: readonly BatchKey[], options: BatchGetOptions = {}): BatchStream<GetResult> {
    return batchGet(this.#streamCalls, keys, options);
  }

  /** Sends up to 1,000 independent writes immediately. Await the batch to get the results in order, or iterate over it. */
  batchWrite(mutations: readonly Mutation[], options: BatchWriteOptions = {}): Batch<WriteResult> {
    return batchWrite(this.#streamCalls, mutations, options);
  }

  /**
   * Reads a key, resolves its siblings, calls `change`, and writes the result with the context of the read. If it loses a race with
   * another writer, it retries until `timeoutMs` elapses. `change` can be called again, but only if its previous result wasn't
   * applied. Throws ConflictError if the key has siblings and no resolver. The key keeps its expiration time, unless you pass
   * another one. In a bucket with a default TTL, the update restarts that TTL instead, unless you set `keepExpiry`.
   */
  async update(
    bucket: string,
    key: Key,
    change: UpdateFunction,
    options: UpdateOptions = {},
  ): Promise<UpdateResult> {
    checkOptions(options, shapes.update, true);
    if (typeof change !== 'function')
      throw new InvalidArgument('change', `must be a function, but got ${described(change)}`).toError(true);
    return this.#update(bucket, key, change, options, false);
  }

  /**
   * Returns a CRDT counter, which needs no read before a write and never has siblings. Reuse the returned object: while one call is
   * in flight, the counter collects further additions and sends them together in the next call.
   */
  counter(bucket: string, key: Key, options: CounterOptions = {}): Counter {
    return new Counter(
      this.#dataType(bucket, key, options, shapes.counter),
      options.path ?? [],
      options.exact ?? false,
    );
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

  /** Returns a map, which reads all of its fields in one call. To change a field, pass its `path` to a method such as {@link counter}. */
  map(bucket: string, key: Key, options: DataTypeOptions = {}): SharedMap {
    return new SharedMap(this.#dataType(bucket, key, options), options.path ?? []);
  }

  /** Creates a session, which provides read-your-writes and monotonic reads at any consistency level. */
  session(options: SessionOptions = {}): Session {
    return new Session(this, options, this.#attempts.defaults);
  }

  /** Creates a pipeline, which multiplexes many operations over a few streams for high throughput. */
  pipeline(options: PipelineOptions = {}): Pipeline {
    const routing = this.#routing.mode === 'direct' ? this.#routing : undefined;
    return new Pipeline({ ...this.#streamCalls, routing }, options);
  }

  /** Scans the keys of a bucket or group, optionally limited to a range or to one level of a tree. */
  scan(bucket: string, options: ScanKeysOptions = {}): Scan<ListedKey> {
    return scanKeys(this.#streamCalls, bucket, options);
  }

  /** Works like {@link scan}, but also yields the state of each key. */
  scanValues(bucket: string, options: ScanValuesOptions = {}): Scan<FoundValue> {
    return scanValues(this.#streamCalls, bucket, options);
  }

  /** Scans the names of a bucket's key groups. */
  groups(bucket: string, options: GroupsOptions = {}): Scan<string> {
    return scanGroups(this.#streamCalls, bucket, options);
  }

  /** Counts the keys of a bucket or group, optionally limited to a range. */
  count(bucket: string, options: CountOptions = {}): Promise<number> {
    return countKeys(this.#streamCalls, bucket, options);
  }

  /** Works like {@link Bucket.deletePrefix}, but also reports how many keys it skipped. */
  deletePrefix(bucket: string, prefix: Key, options: DeletePrefixOptions = {}): Promise<DeletePrefixResult> {
    return deletePrefix(this.#streamCalls, bucket, prefix, options);
  }

  /** Works like {@link deletePrefix}, for the keys from `start` up to `end`. */
  deleteRange(bucket: string, options: DeleteRangeOptions): Promise<DeletePrefixResult> {
    return deleteRange(this.#streamCalls, bucket, options);
  }

  /** Returns the writes of a key, or those that made up its state at an earlier point. The bucket must keep a history. */
  history(bucket: string, key: Key, options: HistoryOptions = {}): Promise<History> {
    return getHistory(this.#streamCalls, bucket, key, options);
  }

  /** Works like {@link Bucket.revert}. */
  revert(bucket: string, key: Key, options: RevertOptions = {}): Promise<RevertResult> {
    return revertKey(this.#streamCalls, bucket, key, options);
  }

  /** Works like {@link Bucket.revertPrefix}. */
  revertPrefix(bucket: string, prefix: Key, options: RevertPrefixOptions): Promise<RevertPrefixResult> {
    return revertPrefix(this.#streamCalls, bucket, prefix, options);
  }

  /** Watches a key, range, group or bucket for changes by any client. */
  watch(bucket: string, options: WatchOptions = {}): Watch {
    return new Watch(new WatchStream(this.#streamCalls, bucket, options));
  }

  /** Returns the nodes of the cluster. */
  async topology(options: CallOptions = {}): Promise<Topology> {
    checkOptions(options, shapes.call, false);
    throwIfClosed(this.#endpoints, undefined);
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
    checkOptions(options, shapes.call, false);
    throwIfClosed(this.#endpoints, undefined);
    const attemptsMax = options.attempts ?? this.#attempts.defaults.attempts;
    yield* watchTopology(this.#endpoints, this.#attempts, { signal: options.signal, attemptsMax });
  }

  /** Returns a key's ring position and replicas, computed on the client in the same way as for direct routing. */
  async locate(bucket: string, key: Key): Promise<KeyPlacement> {
    throwIfClosed(this.#endpoints, undefined);
    return this.#routing.place(bucket, key);
  }

  /** Why the client uses only its endpoints. Undefined if it discovers the other members, or hasn't looked for them yet. */
  get discoveryProblem(): string | undefined {
    if (this.#routing.mode === 'round-robin') return 'direct routing is turned off in this client';
    return this.#endpoints.discovery.problem;
  }

  /**
   * Closes the connections once in-flight operations finish. New operations fail, and so does the next step of a method that makes
   * several calls, such as `update`.
   */
  close(): void {
    this.#endpoints.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  #update(
    bucket: string,
    givenKey: Key,
    change: UpdateFunction,
    givenOptions: AsyncUpdateOptions,
    keepsExpiryByDefault: boolean,
  ): Promise<UpdateResult> {
    const key = captured(givenKey);
    const options = captured(givenOptions);
    return updateKey(
      {
        get: (call) =>
          this.#updateLevels.read(call, options.write?.consistency, (read) => this.get(bucket, key, read)),
        put: (value, call) => this.put(bucket, key, value, call),
        delete: (call) => this.delete(bucket, key, call),
      },
      change,
      {
        ...options,
        resolver: options.resolver ?? this.#resolvers.get(prepared(true, () => bucketOf(bucket))),
        timeoutMs: options.timeoutMs ?? this.#attempts.defaults.timeoutMs,
        keepsExpiryByDefault,
        queued: {
          queue: this.#updateQueue,
          name: `${bucket} ${Buffer.from(prepared(false, () => keyBytes(key))).toString('base64')}`,
        },
      },
    );
  }

  #dataType(
    bucket: string,
    givenKey: Key,
    givenOptions: DataTypeOptions,
    shape: Shape = shapes.dataType,
  ): DataTypeCalls {
    checkOptions(givenOptions, shape, false);
    const key = captured(givenKey);
    const options = captured(givenOptions);
    return {
      update: async (changes, givenId) => {
        const own = givenId === undefined ? options : { ...options, requestId: givenId };
        const requestId = requestIdOf({ requestId: givenId });
        const build = () => this.#requests.update(bucket, key, changes, own, requestId);
        return this.#keyCalls.run('update', bucket, key, requestId, options, build, (response) => response);
      },
      read: async (minContext) => {
        // With `omitData`, the server returns an empty CRDT, so a counter would read as 0.
        const build = () => this.#requests.get(bucket, key, { ...options.read, minContext, omitData: false });
        return this.#keyCalls.run('get', bucket, key, undefined, options, build, storedCrdtOf);
      },
    };
  }
}

function checkClientOptions(options: ClientOptions): void {
  const problem = optionsProblem(options, shapes.client);
  if (problem !== undefined) throw new TypeError(problem.message);
}

/** Checks the options of a write, and returns its request ID. */
function checkedRequestId(options: Pick<WriteOptions, 'requestId'>, shape: Shape): Uint8Array {
  checkOptions(options, shape, true);
  return requestIdOf(options);
}
