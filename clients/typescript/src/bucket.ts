/** A typed view of a bucket. It decodes values and resolves siblings, so that a read returns either one value or nothing. */

import { captured } from './arguments.ts';
import type { Mutation } from './batch.ts';
import { BucketRanges } from './bucket-ranges.ts';
import type {
  BucketChange,
  BucketChild,
  BucketChildrenOptions,
  BucketDeleteManyOptions,
  BucketDeleteOptions,
  BucketEntry,
  BucketListing,
  BucketListOptions,
  BucketOptions,
  BucketPutIfAbsentOptions,
  BucketPutManyOptions,
  BucketPutOptions,
  BucketReadOptions,
  BucketSnapshot,
  BucketTouchOptions,
  BucketUpdateOptions,
  BucketWatch,
  BucketWatchOptions,
} from './bucket-types.ts';
import { BucketValues } from './bucket-values.ts';
import { BATCH_KEYS_MAX, bulkWrite } from './bulk-write.ts';
import { checkOptions, described, shapes } from './check-options.ts';
import type { Client } from './client.ts';
import type { DeletePrefixOptions, DeleteRangeOptions } from './delete-prefix.ts';
import { ConflictError, InvalidArgument, KindredError } from './error.ts';
import type {
  History,
  HistoryOptions,
  HistoryPoint,
  RevertOptions,
  RevertPrefixOptions,
  RevertPrefixResult,
  RevertResult,
} from './history.ts';
import type { Mirror, MirrorOptions } from './mirror.ts';
import type { CallOptions, Key, TouchOptions } from './options.ts';
import { jsonSetUnion, lastWriter, type Resolver } from './resolver.ts';
import type { KeyState, TouchResult } from './results.ts';
import type { GroupsOptions, Scan } from './scan.ts';
import type { Transaction } from './transaction.ts';
import {
  type AsyncResolver,
  type AsyncUpdateOptions,
  deletion,
  type UpdateFunction,
  type UpdateResult,
} from './update.ts';
import type { Value } from './value.ts';
import type { WatchOptions, WatchStream } from './watch.ts';

/** A resolver for typed buckets that keeps the latest value and discards the others. */
export function lastValue<T>(values: readonly T[]): T {
  return values.at(-1) as T;
}

/** The operations that a typed bucket needs in addition to the client's public methods. */
export interface BucketCalls {
  readonly client: Client;
  /** The client's resolver for the bucket. */
  readonly resolver: Resolver | undefined;
  /** Updates a key. Unless `options` sets an expiration time, an existing key keeps the one that it has. */
  update(key: Key, change: UpdateFunction, options: AsyncUpdateOptions): Promise<UpdateResult>;
  watchStream(options: WatchOptions): WatchStream;
  transaction<T>(encode: (key: Key, value: T) => Value): Transaction<T>;
}

/** Overrides the client's read defaults, which could hide siblings or omit the data. */
const whole = { onConflict: 'RETURN_ALL', omitData: false } as const;
const BATCHES_IN_FLIGHT = 2;
const TOUCHES_MAX = 3;

/** A bucket, or a key group, whose values have the type `T`. Every method can throw KindredError. */
export class Bucket<T> {
  readonly name: string;
  readonly #calls: BucketCalls;
  readonly #values: BucketValues<T>;
  readonly #ranges: BucketRanges<T>;

  /** Use `Client.bucket`. */
  constructor(calls: BucketCalls, name: string, options: BucketOptions<T>) {
    checkOptions(options, shapes.bucket, false);
    if (([lastWriter, jsonSetUnion] as unknown[]).includes(options.resolver)) {
      throw new InvalidArgument(
        'resolver',
        "must merge decoded values, as lastValue does; pass lastWriter or jsonSetUnion in the client's resolvers option instead",
      ).toError(false);
    }
    this.name = name;
    this.#calls = calls;
    this.#values = new BucketValues(name, options, calls.resolver);
    this.#ranges = new BucketRanges(calls, name, this.#values);
  }

  /** Returns the value, or undefined if the key is absent. Siblings are merged for the result, but aren't written back. */
  async get(key: Key, options: BucketReadOptions = {}): Promise<T | undefined> {
    checkOptions(options, shapes.typedRead, false);
    return this.#values.valueIn(key, await this.#calls.client.get(this.name, key, { ...options, ...whole }));
  }

  /** Reports whether a key has a value, without transferring or decoding it. */
  async has(key: Key, options: BucketReadOptions = {}): Promise<boolean> {
    checkOptions(options, shapes.typedRead, false);
    const { state } = await this.#calls.client.get(this.name, key, { ...options, ...whole, omitData: true });
    if (state === 'conflict' && this.#values.mayResolveToDeletion)
      return (await this.get(key, options)) !== undefined;
    return state !== 'absent';
  }

  /** Reads any number of keys, and returns their values in the same order. The timeout applies to each batch of 1,000 keys. */
  async getMany(keys: readonly Key[], options: BucketReadOptions = {}): Promise<(T | undefined)[]> {
    checkOptions(options, shapes.typedRead, false);
    checkKeys(keys, false);
    const items = Array.from(keys, (key: Key) => ({ bucket: this.name, key: captured(key) }));
    const values = items.map((): T | undefined => undefined);
    let next = 0;
    const readBatches = async (): Promise<void> => {
      while (next < items.length) {
        const first = next;
        next += BATCH_KEYS_MAX;
        const batch = items.slice(first, next);
        for await (const result of this.#calls.client.batchGet(batch, { ...options, ...whole })) {
          if (result.kind === 'failed') throw result.error;
          values[first + result.index] = await this.#values.valueIn(
            batch[result.index]?.key ?? '',
            result.answer,
          );
        }
      }
    };
    try {
      await Promise.all(Array.from({ length: BATCHES_IN_FLIGHT }, readBatches));
    } catch (error) {
      // Don't start any more batches.
      next = items.length;
      throw error;
    }
    return values;
  }

  /** Reads 1 to 100 keys of a linearizable bucket as they were at a single instant. */
  async getTogether<const Keys extends readonly Key[]>(
    keys: Keys,
    options: CallOptions = {},
  ): Promise<{ [At in keyof Keys]: BucketSnapshot<T> }> {
    const states = await this.#calls.client.getTogether(this.name, keys, options);
    const snapshots = states.map(
      async (read, at): Promise<BucketSnapshot<T>> => ({
        value: await this.#values.valueIn(keys[at] ?? '', read),
        unchanged: read.state === 'found' ? { revision: read.revision } : 'absent',
      }),
    );
    return (await Promise.all(snapshots)) as { [At in keyof Keys]: BucketSnapshot<T> };
  }

  /** Starts building a transaction that encodes its values with the bucket's codec. The bucket must be linearizable. */
  transaction(): Transaction<T> {
    return this.#calls.transaction((key, value: T) => this.encode(key, value));
  }

  /** Overwrites the key's value and its expiration time. To change a value based on its current contents, use {@link update}. */
  async put(key: Key, value: T, options: BucketPutOptions = {}): Promise<void> {
    checkOptions(options, shapes.typedPut, true);
    await this.#calls.client.put(this.name, key, this.encode(key, value), {
      ...options,
      blind: 'OVERWRITE',
    });
  }

  /** Stores a value if the key is absent, and reports whether it did. The bucket must be linearizable. */
  async putIfAbsent(key: Key, value: T, options: BucketPutIfAbsentOptions = {}): Promise<boolean> {
    checkOptions(options, shapes.typedPutIfAbsent, true);
    const result = await this.#calls.client.putIfAbsent(this.name, key, this.encode(key, value), options);
    if (result.applied || result.outcome === 'NOT_APPLIED') return result.applied;
    throw new KindredError(
      `${this.#values.named(key)} exists, but an attempt that got no response may have stored the value`,
      {
        code: 'ABORTED',
        outcome: 'UNKNOWN',
        safeToRetry: false,
        attempts: 2,
        endpoint: undefined,
        detail: undefined,
        requestId: options.requestId,
      },
    );
  }

  /**
   * Overwrites any number of keys, given as a Map or as `[key, value]` pairs. It isn't atomic, and the timeout applies to each batch.
   * Throws BulkWriteError if a write fails.
   */
  async putMany(entries: Iterable<readonly [Key, T]>, options: BucketPutManyOptions = {}): Promise<void> {
    checkOptions(options, shapes.typedPutMany, true);
    const { ttlMs, expireTime, ...batch } = options;
    const common = { kind: 'put', bucket: this.name, blind: 'OVERWRITE', ttlMs, expireTime } as const;
    const puts = mapEntries(
      entries,
      (key, value): Mutation => ({ ...common, key, value: this.encode(key, value) }),
    );
    await bulkWrite(puts, (part) => this.#calls.client.batchWrite(part, batch));
  }

  /** Deletes any number of keys, in the same way as {@link putMany} writes them. */
  async deleteMany(keys: readonly Key[], options: BucketDeleteManyOptions = {}): Promise<void> {
    checkOptions(options, shapes.levels, true);
    checkKeys(keys, true);
    const deletes = Array.from(
      keys,
      (key): Mutation => ({ kind: 'delete', bucket: this.name, key, blind: 'OVERWRITE' }),
    );
    await bulkWrite(deletes, (part) => this.#calls.client.batchWrite(part, options));
  }

  /** Sets a key's expiration time, and returns false if the key is absent. Siblings are first merged and written back. */
  async touch(key: Key, options: BucketTouchOptions): Promise<boolean> {
    return (await this.#touch(key, options, {}))?.applied ?? false;
  }

  /** Works like {@link touch}, but returns the value, or undefined if the key is absent. */
  async getAndTouch(key: Key, options: BucketTouchOptions): Promise<T | undefined> {
    const touched = await this.#touch(key, options, { returnValue: true });
    return touched?.applied ? this.#values.readAfterWrite(key, touched.current as KeyState) : undefined;
  }

  /** Returns undefined if the key turns out to be absent when its siblings are merged. */
  async #touch(key: Key, options: BucketTouchOptions, more: TouchOptions): Promise<TouchResult | undefined> {
    checkOptions(options, shapes.typedTouch, true);
    const { ttlMs: _, expireTime: __, never: ___, signal, timeoutMs, attempts, ...write } = options;
    const own = captured({ key, options });
    for (let touches = 1; ; touches++) {
      try {
        return await this.#calls.client.touch(this.name, own.key, { ...own.options, ...more });
      } catch (error) {
        const hasSiblings =
          error instanceof KindredError && error.reason === 'CONFLICT' && error.outcome === 'NOT_APPLIED';
        if (!hasSiblings || touches === TOUCHES_MAX) throw error;
      }
      try {
        if (!(await this.#mergeSiblings(own.key, { signal, timeoutMs, attempts, write }))) return undefined;
      } catch (error) {
        // Only the merge was applied, so its error must not be reported as that of the touch.
        if (!(error instanceof ConflictError && error.outcome === 'APPLIED')) throw error;
      }
    }
  }

  /** Returns false if the key is absent. A single version isn't written back, because that could overwrite a newer value. */
  async #mergeSiblings(key: Key, options: BucketUpdateOptions): Promise<boolean> {
    const resolve = this.#values.resolverOf(key, true);
    let isMerged = false;
    const resolver: AsyncResolver | undefined =
      resolve &&
      ((versions) => {
        isMerged = true;
        return resolve(versions);
      });
    const { value } = await this.#calls.update(key, (merged) => (isMerged ? merged : undefined), {
      ...options,
      resolver,
    });
    return value !== undefined;
  }

  /** Deletes a key. Returns whether it had a value, or undefined if the node didn't have to read the key. */
  async delete(key: Key, options: BucketDeleteOptions = {}): Promise<boolean | undefined> {
    checkOptions(options, shapes.typedDelete, true);
    return (await this.#calls.client.delete(this.name, key, { ...options, blind: 'OVERWRITE' })).existed;
  }

  /** Deletes a key, and returns the value that it had. In a linearizable bucket, only one of several concurrent callers gets it. */
  async take(key: Key, options: BucketDeleteOptions = {}): Promise<T | undefined> {
    checkOptions(options, shapes.typedDelete, true);
    const taking = { ...options, blind: 'OVERWRITE', returnPrevious: true } as const;
    const { previous } = await this.#calls.client.delete(this.name, key, taking);
    return this.#values.readAfterWrite(key, previous as KeyState);
  }

  /**
   * Reads a key, calls `change` with its value, writes the result, and returns the new value. The key keeps its expiration time
   * unless you pass a new one. `change` can be called again, but only if its previous result wasn't applied or has expired. In
   * a linearizable bucket, the update is atomic. In a bucket with siblings, the resolver merges concurrent updates.
   */
  update(
    key: Key,
    change: (current: T | undefined) => T | Promise<T>,
    options?: BucketUpdateOptions,
  ): Promise<T>;
  update(
    key: Key,
    change: (current: T | undefined) => BucketChange<T> | Promise<BucketChange<T>>,
    options?: BucketUpdateOptions,
  ): Promise<T | undefined>;
  async update(
    key: Key,
    change: (current: T | undefined) => BucketChange<T> | Promise<BucketChange<T>>,
    options: BucketUpdateOptions = {},
  ): Promise<T | undefined> {
    checkOptions(options, shapes.typedUpdate, true);
    if (typeof change !== 'function')
      throw new InvalidArgument('change', `must be a function, but got ${described(change)}`).toError(true);
    let written: Value | undefined;
    const { value } = await this.#calls.update(
      key,
      async (current) => {
        const changed = await change(current && this.#values.decode(key, current, true));
        written = changed === undefined || changed === deletion ? undefined : this.encode(key, changed as T);
        return changed === deletion ? deletion : written;
      },
      { ...options, resolver: this.#values.resolverOf(key, true) },
    );
    // The key may have expired or been deleted right after the write.
    const result = value ?? written;
    return result && this.#values.decode(key, result, false);
  }

  /**
   * Yields the keys under a prefix or in a range with their values, in byte order. If some values can't be decoded or resolved, it
   * yields all the others and then throws the first error.
   */
  list(prefix: Key | BucketListOptions = '', options: BucketListOptions = {}): BucketListing<BucketEntry<T>> {
    return this.#ranges.list(prefix, options);
  }

  /** Yields the same keys as {@link list}, without transferring their values. Fails if a whole bucket has key groups. */
  keys(prefix: Key | BucketListOptions = '', options: BucketListOptions = {}): BucketListing<string> {
    return this.#ranges.keys(prefix, options);
  }

  /** Yields the keys and folders directly under a prefix such as `prod/`. The default delimiter is `/`. */
  children(prefix: Key = '', options: BucketChildrenOptions = {}): BucketListing<BucketChild> {
    return this.#ranges.children(prefix, options);
  }

  /** Yields the names of the bucket's key groups. */
  groups(options: GroupsOptions = {}): Scan<string> {
    return this.#calls.client.groups(this.name, options);
  }

  /**
   * Deletes the keys under a prefix, and returns how many were deleted. A key that is written during the call may survive. Fails with
   * ABORTED if some keys couldn't be deleted. Aborting the call doesn't stop a deletion that has started.
   */
  async deletePrefix(prefix: Key, options: DeletePrefixOptions = {}): Promise<number> {
    return (await this.#calls.client.deletePrefix(this.name, prefix, options)).deleted;
  }

  /** Works like {@link deletePrefix}, for the keys from `start` up to `end`. */
  async deleteRange(options: DeleteRangeOptions): Promise<number> {
    return (await this.#calls.client.deleteRange(this.name, options)).deleted;
  }

  /** Watches the keys under a prefix. To keep a copy of them, use {@link mirror}. */
  watch(prefix: Key = '', options: BucketWatchOptions = {}): BucketWatch<T> {
    return this.#ranges.watch({ prefix }, options);
  }

  /** Watches one key. */
  watchKey(key: Key, options: BucketWatchOptions = {}): BucketWatch<T> {
    if (key === undefined) throw new InvalidArgument('key', 'is required').toError(false);
    return this.#ranges.watch({ key }, options);
  }

  /** Loads the keys under a prefix into memory, and keeps that copy current until you close it. */
  mirror(prefix: Key = '', options: MirrorOptions = {}): Promise<Mirror<T>> {
    return this.#ranges.mirror(prefix, options);
  }

  /** Returns the writes of a key, newest first. The bucket must keep a history. */
  async history(key: Key, options: HistoryOptions = {}): Promise<History<T>> {
    const history = await this.#calls.client.history(this.name, key, options);
    return { ...history, entries: history.entries.map((entry) => this.#values.entryOf(key, entry)) };
  }

  /** Returns the value that a key had at a time or version, or undefined if it had none. */
  async getAt(key: Key, at: HistoryPoint, options: BucketReadOptions = {}): Promise<T | undefined> {
    checkOptions(options, shapes.typedRead, false);
    if (at === undefined) throw new InvalidArgument('at', 'is required').toError(false);
    const { entries } = await this.#calls.client.history(this.name, key, { ...options, at });
    return this.#values.readEntries(key, entries);
  }

  /** Restores an earlier state of a key with a new write, which never replaces a change that the revert hasn't read. */
  revert(key: Key, options: RevertOptions = {}): Promise<RevertResult> {
    return this.#calls.client.revert(this.name, key, options);
  }

  /**
   * Restores the keys under a prefix to an earlier time, and deletes those that were created later. It isn't atomic, resumes
   * automatically, and skips any key that is written during the call, so look at `skipped`.
   */
  revertPrefix(prefix: Key, options: RevertPrefixOptions): Promise<RevertPrefixResult> {
    return this.#calls.client.revertPrefix(this.name, prefix, options);
  }

  /** Encodes a value as {@link put} does, for use in a batch or a pipeline. `key` appears only in error messages. */
  encode(key: Key, value: T): Value {
    return this.#values.encode(key, value);
  }
}

function* mapEntries<T>(
  entries: Iterable<readonly [Key, T]>,
  convert: (key: Key, value: T) => Mutation,
): Generator<Mutation, void, undefined> {
  const invalid = (): KindredError =>
    new InvalidArgument(
      'entries',
      'must be a Map or [key, value] pairs; for an object, use Object.entries',
    ).toError(true);
  if (typeof entries?.[Symbol.iterator] !== 'function') throw invalid();
  for (const pair of entries) {
    if (!Array.isArray(pair)) throw invalid();
    yield convert(pair[0], pair[1]);
  }
}

function checkKeys(keys: readonly Key[], isWrite: boolean): void {
  if (!Array.isArray(keys))
    throw new InvalidArgument('keys', `must be an array, but got ${described(keys)}`).toError(isWrite);
}
