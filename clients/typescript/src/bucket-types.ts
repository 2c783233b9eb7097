/** The options and results of a typed bucket. */

import type { Codec } from './codec.ts';
import type { Condition } from './condition.ts';
import type { KindredError } from './error.ts';
import type {
  CallOptions,
  DeleteOptions,
  Expiry,
  ReadOptions,
  TouchOptions,
  WriteOptions,
} from './options.ts';
import type { ScanKeysOptions, ScanOptions } from './scan.ts';
import type { deletion, UpdateOptions } from './update.ts';
import type { WatchOptions } from './watch.ts';

/**
 * Merges concurrent values into one. It receives at least one value, oldest first. Deletions are omitted, so a value wins over a
 * concurrent deletion. Several clients may merge the same values, so merging a value twice must not change the result.
 */
export type ValueResolver<T> = (values: readonly T[]) => T | Promise<T>;

/** Options for a typed bucket. */
export interface BucketOptions<T> {
  /** Merges siblings. Default: the client's resolver for the bucket. Without a resolver, reading siblings throws ConflictError. */
  readonly resolver?: ValueResolver<T> | undefined;
  /** Default: JSON. */
  readonly codec?: Codec<T> | undefined;
}

type Level = Pick<ReadOptions, 'consistency' | 'replicas'>;

export interface BucketReadOptions extends Level, CallOptions {}
export interface BucketPutOptions extends Omit<Expiry, 'keepExpiry'>, WriteOptions, CallOptions {}
export interface BucketDeleteOptions extends WriteOptions, CallOptions, Pick<DeleteOptions, 'purge'> {}
export interface BucketPutIfAbsentOptions
  extends Omit<Expiry, 'keepExpiry'>,
    Pick<WriteOptions, 'requestId'>,
    CallOptions {}
export interface BucketPutManyOptions extends Omit<BucketPutOptions, 'requestId'> {}
export interface BucketDeleteManyOptions extends Omit<BucketDeleteOptions, 'requestId' | 'purge'> {}
export interface BucketTouchOptions extends Omit<TouchOptions, 'context' | 'requestId' | 'returnValue'> {}
export interface BucketUpdateOptions extends Omit<UpdateOptions, 'keepExpiry' | 'resolver'> {}
export interface BucketListOptions extends ScanOptions {}
export interface BucketChildrenOptions extends Omit<ScanKeysOptions, 'prefix'> {}
export interface BucketWatchOptions
  extends Pick<
    WatchOptions,
    | 'consistency'
    | 'includeCurrent'
    | 'reportExpiry'
    | 'resumeToken'
    | 'signal'
    | 'timeoutMs'
    | 'ungrouped'
    | 'onConnectionChange'
  > {}

/** The value of a key at the time of a read. */
export interface BucketSnapshot<T> {
  /** Undefined if the key is absent. */
  readonly value: T | undefined;
  /** A condition for `Transaction.check`. It is true as long as the key stays in this state. */
  readonly unchanged: Condition;
}

/** A key, decoded as UTF-8, and its value. */
export interface BucketEntry<T> {
  readonly key: string;
  readonly value: T;
  /** The key's group. It is present only if a call on a whole bucket has found the key in a group. */
  readonly group?: string;
}

/** A key or a folder on one level of a tree. A folder's key ends with the delimiter, or is empty if the folder is a key group. */
export interface BucketChild extends Omit<BucketEntry<unknown>, 'value'> {
  readonly isFolder: boolean;
}

/** The rows of a typed scan, to be consumed with `for await`. */
export interface BucketListing<Row> extends AsyncGenerator<Row, void, undefined> {
  /** A token that resumes the listing after the last row that your loop has received. */
  readonly resumeToken: string;
}

/**
 * An event of a typed watch. `value` is undefined if the key was deleted. An `error` event reports a key whose value can't be decoded
 * or resolved, and the watch continues after it. See `WatchEvent` for `gap`, `synced` and `replayed`.
 */
export type BucketEvent<T> =
  | ({ readonly kind: 'change'; readonly replayed: boolean } & BucketEntry<T | undefined>)
  | { readonly kind: 'error'; readonly key: string; readonly group?: string; readonly error: KindredError }
  | { readonly kind: 'gap' }
  | { readonly kind: 'synced' };

/** A stream of typed changes, to be consumed with `for await`. */
export interface BucketWatch<T> extends AsyncIterable<BucketEvent<T>> {
  /** A token that resumes the watch where your loop left off. */
  readonly resumeToken: string;
  /** When the watch noticed that it had lost its node. Undefined while it is connected. */
  readonly disconnectedSince: Date | undefined;
}

/** A new value, {@link deletion}, or `undefined` to leave the key unchanged. */
export type BucketChange<T> = T | typeof deletion | undefined;
