/**
 * A session remembers the latest context of each key, to provide read-your-writes and monotonic reads at any consistency level and
 * on any node.
 */

import { captured } from './arguments.ts';
import type { AttemptDefaults } from './attempts.ts';
import { checkOptions, shapes } from './check-options.ts';
import type { Client } from './client.ts';
import type { Context } from './context.ts';
import { ConflictError } from './error.ts';
import { errorOf, notSent, prepared } from './failure.ts';
import { recordKeyOf } from './group.ts';
import {
  type CallOptions,
  type Causality,
  type DeleteOptions,
  type GetOptions,
  type Key,
  keyBytes,
  type PutOptions,
  type TouchOptions,
  type WriteOptions,
} from './options.ts';
import type { GetResult, TouchResult, WriteResult } from './results.ts';
import { RetryBudget } from './retry-budget.ts';
import type { UpdateFunction, UpdateOptions, UpdateResult } from './update.ts';
import type { ValueLike } from './value.ts';
import { resolvedOrAborted } from './waiting.ts';

/** Options for a session. */
export interface SessionOptions {
  /**
   * The maximum number of keys to remember. The least recently used key is evicted first. Once a key is evicted, a read of it may
   * return an older state than the session has seen, and a write to it is sent without a context. Default: 10,000.
   */
  readonly keysMax?: number | undefined;
}

export type SessionClient = Pick<Client, 'get' | 'put' | 'delete' | 'touch' | 'update'>;

/** The options of a session's operations match the client's, except that the session supplies the context. */
export interface SessionGetOptions extends Omit<GetOptions, 'minContext'> {}
export interface SessionPutOptions extends Omit<PutOptions, keyof Causality> {}
export interface SessionDeleteOptions extends Omit<DeleteOptions, keyof Causality> {}
export interface SessionTouchOptions extends Omit<TouchOptions, 'context'> {}

type SessionCallOptions = CallOptions & Pick<WriteOptions, 'requestId'>;

const KEYS_MAX_DEFAULT = 10_000;

/**
 * Runs operations with the latest context of each key. Operations on the same key run one at a time, in call order. A write
 * supersedes the versions that the session last saw. If the session hasn't seen the key, the bucket's blind write setting applies.
 */
export class Session {
  readonly #client: SessionClient;
  readonly #keysMax: number;
  readonly #defaults: Pick<AttemptDefaults, 'timeoutMs' | 'attempts'>;
  /** Ordered from least to most recently used. */
  readonly #contexts = new Map<string, Context>();
  /** The last pending operation of each key. These promises never reject. */
  readonly #tails = new Map<string, Promise<void>>();

  /** Use `Client.session`. */
  constructor(
    client: SessionClient,
    options: SessionOptions,
    defaults: Pick<AttemptDefaults, 'timeoutMs' | 'attempts'>,
  ) {
    checkOptions(options, shapes.session, false);
    this.#client = client;
    this.#defaults = defaults;
    this.#keysMax = options.keysMax ?? KEYS_MAX_DEFAULT;
  }

  /** Reads a key. The result is at least as recent as the state that the session has seen. */
  get(bucket: string, key: Key, options: SessionGetOptions = {}): Promise<GetResult> {
    return this.#serialized(bucket, key, false, options, (ownKey, call, minContext) =>
      this.#client.get(bucket, ownKey, { ...call, minContext }),
    );
  }

  /** Stores a value that supersedes the versions that the session has seen. */
  put(bucket: string, key: Key, value: ValueLike, options: SessionPutOptions = {}): Promise<WriteResult> {
    const ownValue = captured(value);
    return this.#serialized(bucket, key, true, options, (ownKey, call, context) =>
      this.#client.put(bucket, ownKey, ownValue, { ...call, context }),
    );
  }

  /** Deletes the versions that the session has seen. */
  delete(bucket: string, key: Key, options: SessionDeleteOptions = {}): Promise<WriteResult> {
    return this.#serialized(bucket, key, true, options, (ownKey, call, context) =>
      this.#client.delete(bucket, ownKey, { ...call, context }),
    );
  }

  /** Changes the expiration time of the versions that the session has seen. */
  touch(bucket: string, key: Key, options: SessionTouchOptions): Promise<TouchResult> {
    return this.#serialized(bucket, key, true, options, (ownKey, call, context) =>
      this.#client.touch(bucket, ownKey, { ...call, context }),
    );
  }

  /** Works like `Client.update`, but starts from a state that is at least as recent as the one that the session has seen. */
  update(
    bucket: string,
    key: Key,
    change: UpdateFunction,
    options: UpdateOptions = {},
  ): Promise<UpdateResult> {
    return this.#serialized(bucket, key, true, options, (ownKey, call, minContext) =>
      this.#client.update(bucket, ownKey, change, { ...call, read: { ...call.read, minContext } }),
    );
  }

  /** Waits for earlier operations on the key, runs `operation` with the saved context, and saves the new context. */
  async #serialized<Options extends SessionCallOptions, Result extends { readonly context: Context }>(
    bucket: string,
    key: Key,
    isWrite: boolean,
    options: Options,
    operation: (key: Key, options: Options, context: Context | undefined) => Promise<Result>,
  ): Promise<Result> {
    if (typeof options !== 'object') checkOptions(options, shapes.call, isWrite);
    const name = prepared(isWrite, () => recordKeyOf(bucket, keyBytes(key)).toString('latin1'));
    const before = this.#tails.get(name);
    const own = captured({ key, options });
    const running = (async (): Promise<Result> => {
      const timeoutMs = before === undefined ? options.timeoutMs : await this.#wait(before, isWrite, options);
      try {
        const result = await operation(own.key, { ...own.options, timeoutMs }, this.#contexts.get(name));
        this.#remember(name, result.context);
        return result;
      } catch (error) {
        // The error's context covers the versions that were read, which may include this session's write.
        if (error instanceof ConflictError) this.#remember(name, error.context);
        throw error;
      }
    })();
    // The next operation must also wait for `before`, because this one can time out while earlier operations are still running.
    const tail = Promise.allSettled([before, running]).then(() => {
      if (this.#tails.get(name) === tail) this.#tails.delete(name);
    });
    this.#tails.set(name, tail);
    return running;
  }

  /** Waits for earlier operations and returns the remaining milliseconds. Throws KindredError on timeout or cancellation. */
  async #wait(before: Promise<void>, isWrite: boolean, options: SessionCallOptions): Promise<number> {
    using budget = prepared(isWrite, () => new RetryBudget(options, this.#defaults));
    await resolvedOrAborted(before, budget.signal);
    if (budget.signal.aborted) {
      const { requestId } = options;
      const isResent = requestId !== undefined;
      throw errorOf(budget.failure(notSent), {
        isWrite,
        requestId,
        attempts: 0,
        isUncertain: false,
        isResent,
      });
    }
    return Math.max(1, Math.ceil(budget.remainingMs));
  }

  #remember(name: string, context: Context): void {
    this.#contexts.delete(name);
    this.#contexts.set(name, context);
    if (this.#contexts.size <= this.#keysMax) return;
    const [oldest] = this.#contexts.keys();
    if (oldest !== undefined) this.#contexts.delete(oldest);
  }
}
