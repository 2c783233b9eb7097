/** Transactions and consistent reads, which require a bucket with `conflict_policy: linearizable`. */

import { captured, wireValue } from './arguments.ts';
import type { BatchKey } from './batch.ts';
import { checkOptions, described, optionsProblem, shapes } from './check-options.ts';
import { type Condition, wireCondition } from './condition.ts';
import { integerOf } from './data-types.ts';
import { InvalidArgument, KindredError } from './error.ts';
import { prepared, throwIfClosed } from './failure.ts';
import { FoundKey } from './found-key.ts';
import {
  type Check,
  DeleteRequest,
  type Lease,
  type Mutation,
  UpdateRequest,
  type CounterBound as WireBound,
} from './gen/kindred/v1/kv.ts';
import type { Key as WireKey } from './gen/kindred/v1/types.ts';
import type { KeyCalls } from './key-calls.ts';
import {
  type CallOptions,
  type Expiry,
  type Key,
  type WriteOptions,
  wireDuration,
  wireExpiry,
  wireKey,
  wireWriteOptions,
} from './options.ts';
import { requestIdOf } from './requests.ts';
import { type KeyState, keyStateOf } from './results.ts';
import type { StreamCalls } from './resumed-stream.ts';
import type { ValueLike } from './value.ts';

/** Requires that a counter is at least this number. A missing counter counts as zero. */
export interface CounterBound {
  readonly atLeast: number | bigint;
  /** The counter's field in a map. Default: the key's top-level value. */
  readonly path?: readonly string[] | undefined;
}

/** Requires that a counter is at most this number. A missing counter counts as zero. */
export interface CounterUpperBound extends Pick<CounterBound, 'path'> {
  readonly atMost: number | bigint;
}

export interface AddOptions extends Pick<CounterBound, 'path'> {
  /** The TTL in milliseconds. It applies only if the addition creates the key. Default: the bucket's setting. */
  readonly ttlMs?: number | undefined;
}

export interface CommitOptions extends CallOptions, Pick<WriteOptions, 'requestId'> {}

/** The outcome of a transaction. It is final, whether or not the transaction was applied. */
export interface TransactionResult {
  /** False if a check failed or the lease has ended, in which case nothing was written. */
  readonly applied: boolean;
  /** The index of the first check that failed, if there is one. */
  readonly failedCheck: number | undefined;
  /** The new revision of each written key, in order. The list is empty if `replayed` is true. */
  readonly revisions: readonly number[];
  /** True if this is the outcome of an earlier attempt with the same request ID. */
  readonly replayed: boolean;
  /** The new count of each counter that the transaction changed, in order. It omits the keys that you may not read. */
  readonly counts: readonly NewCount[];
}

/** The count of a counter after a transaction. */
export interface NewCount {
  /** The key, decoded as UTF-8. */
  readonly key: string;
  readonly path: readonly string[];
  readonly count: bigint;
}

/** The server's limit on the keys in one call. */
const KEYS_MAX = 100;
/** How many attached keys a lock remembers. */
const ATTACHED_KEYS_MAX = 1000;
/** This prefix marks a generated request ID, so that the server also recognizes it when the caller passes it back. */
const GENERATED_ID_PREFIX = Buffer.from('ktx\x01');

/**
 * Checks and changes up to 100 keys atomically. The checks see the keys as they were before any of the writes, and each key can be
 * written once. Nothing is sent until {@link commit}. The methods copy their keys and values, so you can reuse a buffer.
 */
export class Transaction<T> {
  readonly #calls: StreamCalls;
  readonly #keyCalls: KeyCalls;
  readonly #encode: (key: Key, value: T) => ValueLike;
  readonly #checks: Check[] = [];
  readonly #mutations: Mutation[] = [];
  #firstWritten: BatchKey | undefined;
  #place: string;
  #attachments: Attachments | undefined;
  /** True from `attachTo` until the next commit. A later commit may use another lock. */
  #isNewlyAttached = false;

  /** Use `Client.transaction` or `Bucket.transaction`. */
  constructor(
    calls: StreamCalls,
    keyCalls: KeyCalls,
    place: string,
    encode: (key: Key, value: T) => ValueLike,
  ) {
    this.#calls = calls;
    this.#keyCalls = keyCalls;
    this.#place = place;
    this.#encode = encode;
  }

  /** Requires that a key meets a condition. */
  check(key: Key, condition: Condition | CounterBound | CounterUpperBound): this {
    this.#checks.push(prepared(true, () => ({ key: this.#wireKey(key), test: testOf(condition) })));
    return this;
  }

  /** Stores a value. */
  put(key: Key, value: T, expiry: Expiry = {}): this {
    checkOptions(expiry, shapes.expiry, true);
    return this.#write(key, (named) => {
      const stored = wireValue(this.#encode(key, value));
      return {
        $case: 'put',
        value: {
          key: named,
          value: stored,
          causality: undefined,
          expiry: wireExpiry(expiry),
          options: undefined,
        },
      };
    });
  }

  /** Deletes a key. */
  delete(key: Key): this {
    return this.#write(key, (named) => ({ $case: 'delete', value: DeleteRequest.create({ key: named }) }));
  }

  /** Adds to a counter. */
  add(key: Key, amount: number | bigint, options: AddOptions = {}): this {
    checkOptions(options, shapes.add, true);
    const change = { $case: 'count', value: String(integerOf(amount)) } as const;
    const { path = [], ttlMs } = options;
    const changes = [{ path: [...path], change }];
    return this.#write(key, (named) => ({
      $case: 'update',
      value: UpdateRequest.create({
        key: named,
        changes,
        ttl: ttlMs === undefined ? undefined : wireDuration('ttl', ttlMs),
      }),
    }));
  }

  /**
   * Makes the following checks and writes refer to another part of the same bucket. Pass `bucket/group` for a key group, or the
   * bucket's name for its ungrouped keys.
   */
  within(place: string): this {
    this.#place = place;
    return this;
  }

  /** Requires that a lock in the same bucket is still held, and attaches every put to it. A commit has only one lock. See `Lock.put`. */
  attachTo(lock: { readonly attachments: Attachments }): this {
    if (lock?.attachments === undefined)
      throw new InvalidArgument(
        'lease',
        `must be a lock from await client.lock(), but got ${described(lock)}`,
      ).toError(true);
    if (this.#isNewlyAttached && this.#attachments !== lock.attachments)
      throw new InvalidArgument(
        'lease',
        "the transaction is already attached to a lock; to require another one, check that its key's revision equals its token",
      ).toError(true);
    this.#attachments = lock.attachments;
    this.#isNewlyAttached = true;
    return this;
  }

  /**
   * Runs the transaction. A failed check isn't an error, so look at `applied`. If a KindredError has the outcome UNKNOWN, commit
   * again within 10 minutes, and pass the error's `requestId`.
   */
  async commit(options: CommitOptions = {}): Promise<TransactionResult> {
    checkOptions(options, shapes.commit, true);
    const requestId = requestIdOf(options);
    const isGenerated = options.requestId === undefined;
    if (isGenerated) requestId.set(GENERATED_ID_PREFIX);
    throwIfClosed(this.#calls.endpoints, requestId, !isGenerated && this.#mutations.length > 0);
    this.#isNewlyAttached = false;
    const request = {
      checks: [...this.#checks],
      mutations: [...this.#mutations],
      options: { ...wireWriteOptions({}, requestId), requestIdGenerated: isGenerated || undefined },
      lease: this.#attachments?.leaseFor(this.#mutations, this.#calls),
    };
    const { applied, failedCheck, revisions, replayed, ...response } = await this.#keyCalls.transact(
      request,
      this.#firstWritten,
      options,
    );
    const counts = response.counts.map(({ mutation, path, value }) => ({
      key: new FoundKey(request.mutations[mutation]?.op?.value.key).text,
      path,
      count: BigInt(value),
    }));
    return { applied, failedCheck, revisions, replayed, counts };
  }

  #write(key: Key, build: (key: WireKey) => Mutation['op']): this {
    this.#mutations.push({ op: prepared(true, () => build(this.#wireKey(key))) });
    this.#firstWritten ??= { bucket: this.#place, key: captured(key) };
    return this;
  }

  #wireKey(key: Key): WireKey {
    return wireKey(this.#place, key);
  }
}

function testOf(condition: Condition | CounterBound | CounterUpperBound): Check['test'] {
  if (typeof condition === 'object' && condition !== null) {
    if ('atLeast' in condition) {
      const { atLeast, ...field } = condition;
      return { $case: 'atLeast', value: wireBound(atLeast, field) };
    }
    if ('atMost' in condition) {
      const { atMost, ...field } = condition;
      return { $case: 'atMost', value: wireBound(atMost, field) };
    }
  }
  return { $case: 'condition', value: wireCondition(condition) };
}

function wireBound(bound: number | bigint, field: Pick<CounterBound, 'path'>): WireBound {
  const problem = optionsProblem(field, shapes.field, 'condition');
  if (problem !== undefined) throw problem;
  return { path: [...(field.path ?? [])], value: String(integerOf(bound)) };
}

export async function getTogether(
  calls: StreamCalls,
  bucket: string,
  keys: readonly Key[],
  options: CallOptions,
): Promise<KeyState[]> {
  checkOptions(options, shapes.call, false);
  if (!Array.isArray(keys))
    throw new InvalidArgument('keys', `must be an array, but got ${described(keys)}`).toError(false);
  return readKeys(
    calls,
    prepared(false, () => Array.from(keys, (key: Key) => wireKey(bucket, key))),
    options,
  );
}

function readKeys(
  { endpoints, attempts }: StreamCalls,
  keys: WireKey[],
  options: CallOptions,
): Promise<KeyState[]> {
  throwIfClosed(endpoints, undefined);
  return attempts.run(
    {
      isWrite: false,
      send: async ({ keyValue }, call) =>
        (await keyValue.transactGet({ keys }, call)).results.map(keyStateOf),
    },
    options,
  );
}

/** The keys that may be attached to a lock. */
export class Attachments {
  readonly #lease: Lease;
  readonly #keys = new Map<string, WireKey>();
  #calls: StreamCalls | undefined;

  constructor(lease: Lease) {
    this.#lease = lease;
  }

  /** Returns the lease for a transaction, and remembers the keys that the transaction attaches. */
  leaseFor(mutations: readonly Mutation[], calls: StreamCalls): Lease {
    this.#calls = calls;
    for (const { op } of mutations)
      if (op?.$case === 'put' && op.value.key !== undefined && this.#keys.size < ATTACHED_KEYS_MAX)
        this.#keys.set(JSON.stringify(op.value.key), op.value.key);
    return this.#lease;
  }

  /** Reads the keys of a released lock, which makes watches report their deletion immediately. */
  async read(): Promise<void> {
    if (this.#calls === undefined) return;
    const keys = [...this.#keys.values()];
    try {
      while (keys.length > 0) await readKeys(this.#calls, keys.splice(0, KEYS_MAX), {});
    } catch (error) {
      // The keys are already gone, and watches still report that within the lock's TTL.
      if (!(error instanceof KindredError)) throw error;
    }
  }
}
