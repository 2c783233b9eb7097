/** Converts between a typed bucket's values and the states of its keys. In every method, `key` appears only in error messages. */

import type { BucketOptions, ValueResolver } from './bucket-types.ts';
import { type Codec, jsonCodec } from './codec.ts';
import { ConflictError, InvalidArgument, KindredError, ownDetail, ownError } from './error.ts';
import type { HistoryEntry } from './history.ts';
import { rejectRounding } from './json.ts';
import type { MirrorEvent } from './mirror.ts';
import type { Key } from './options.ts';
import type { Resolver } from './resolver.ts';
import type { KeyState } from './results.ts';
import type { AsyncResolver } from './update.ts';
import { Value } from './value.ts';
import { compareWritten } from './version.ts';

export class BucketValues<T> {
  readonly #name: string;
  readonly #codec: Codec<T>;
  readonly #isJson: boolean;
  readonly #resolver: ValueResolver<T> | undefined;
  readonly #rawResolver: Resolver | undefined;

  /** `rawResolver` is the client's resolver for the bucket. */
  constructor(name: string, options: BucketOptions<T>, rawResolver: Resolver | undefined) {
    this.#name = name;
    this.#codec = options.codec ?? jsonCodec();
    this.#isJson = options.codec === undefined;
    this.#resolver = options.resolver;
    this.#rawResolver = rawResolver;
  }

  /** Unlike a typed resolver, the client's resolver can choose a deletion. */
  get mayResolveToDeletion(): boolean {
    return this.#resolver === undefined && this.#rawResolver !== undefined;
  }

  /** Like `valueIn`, but reports an unreadable value instead of throwing. */
  async eventOf(key: string, state: KeyState): Promise<MirrorEvent<T>> {
    try {
      return { kind: 'change', key, value: await this.valueIn(key, state) };
    } catch (error) {
      return { kind: 'error', key, error: this.#asKindredError(key, error) };
    }
  }

  /** Like `valueIn`, for the state that an applied write has returned. */
  async readAfterWrite(key: Key, state: KeyState): Promise<T | undefined> {
    try {
      return await this.valueIn(key, state);
    } catch (error) {
      const prefix = 'the write was applied';
      // The caller may need the siblings, which are no longer stored.
      if (error instanceof ConflictError)
        throw new ConflictError(`${prefix}: ${error.message}`, { ...error, outcome: 'APPLIED' });
      throw this.#asKindredError(key, error).with('APPLIED', prefix);
    }
  }

  entryOf(key: Key, entry: HistoryEntry): HistoryEntry<T> {
    try {
      return { ...entry, value: entry.value && this.decode(key, entry.value, false) };
    } catch (error) {
      return { ...entry, value: undefined, error: this.#asKindredError(key, error) };
    }
  }

  /** Returns the value that some history entries, newest first, made up together. */
  async readEntries(key: Key, entries: readonly HistoryEntry[]): Promise<T | undefined> {
    const values = entries.flatMap(({ value }) => (value ? [this.decode(key, value, false)] : [])).reverse();
    if (values.length <= 1) return values[0];
    if (this.#resolver !== undefined) return await this.#resolver(values);
    throw ownError(
      'FAILED_PRECONDITION',
      `${this.named(key)} had ${values.length} siblings at that point; pass a resolver to client.bucket, or call history`,
    );
  }

  #asKindredError(key: Key, error: unknown): KindredError {
    return error instanceof KindredError ? error : this.#undecodable(key, error, false);
  }

  async valueIn(key: Key, read: KeyState): Promise<T | undefined> {
    switch (read.state) {
      case 'absent':
        return undefined;
      case 'found':
        return this.decode(key, read.value, false);
      case 'merged':
        throw this.#undecodable(key, new Error('it is a CRDT, such as a counter or a set'), false);
      case 'conflict': {
        const { versions, context } = read;
        const resolver = this.resolverOf(key, false);
        if (resolver === undefined) {
          throw new ConflictError(
            `${this.named(key)} has ${versions.length} siblings; pass a resolver to client.bucket to merge them`,
            { versions, context, outcome: 'NONE', attempts: 1 },
          );
        }
        const merged = await resolver(versions);
        return merged === undefined ? undefined : this.decode(key, Value.of(merged), false);
      }
    }
  }

  resolverOf(key: Key, isWrite: boolean): AsyncResolver | undefined {
    const resolver = this.#resolver;
    if (resolver === undefined) return this.#rawResolver;
    return async (versions) => {
      const values = versions
        .filter((version) => version.kind === 'value')
        .sort(compareWritten)
        .map(({ value }) => this.decode(key, value, isWrite));
      if (values.length === 0) return undefined;
      const merged = await resolver(values);
      if (merged === undefined)
        throw new InvalidArgument('resolver', `must return a value for ${this.named(key)}`).toError(isWrite);
      return this.encode(key, merged);
    };
  }

  encode(key: Key, value: T): Value {
    try {
      if (value === undefined) throw new Error('it is undefined; to remove a key, use delete');
      if (typeof (value as PromiseLike<unknown> | null)?.then === 'function')
        throw new Error('it is a promise; await it first');
      return Value.of(this.#codec.encode(value));
    } catch (cause) {
      const problem = `cannot encode the value of ${this.named(key)}: ${messageOf(cause)}`;
      const error = new InvalidArgument('value', problem).toError(true);
      throw new KindredError(error.message, error, { cause });
    }
  }

  decode(key: Key, stored: Value, isWrite: boolean): T {
    try {
      const value = this.#codec.decode(stored);
      if (isWrite && this.#isJson) rejectRounding(stored.text());
      return value;
    } catch (cause) {
      throw this.#undecodable(key, cause, isWrite);
    }
  }

  #undecodable(key: Key, cause: unknown, isWrite: boolean): KindredError {
    return new KindredError(
      `cannot decode the value of ${this.named(key)}: ${messageOf(cause)}`,
      {
        code: 'FAILED_PRECONDITION',
        outcome: isWrite ? 'NOT_APPLIED' : 'NONE',
        safeToRetry: isWrite,
        attempts: 1,
        endpoint: undefined,
        detail: ownDetail('TYPE_MISMATCH', {}),
        requestId: undefined,
      },
      { cause },
    );
  }

  named(key: Key): string {
    const text = key instanceof Uint8Array ? Buffer.from(key).toString() : key;
    return `key ${JSON.stringify(text)} in bucket "${this.#name}"`;
  }
}

function messageOf(cause: unknown): string {
  return cause instanceof Error ? cause.message : String(cause);
}
