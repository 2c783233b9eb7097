/**
 * A batch sends many keys in one call and streams back their results. An item is retried on another endpoint only if it had a
 * transient failure, or if the connection broke before its response arrived.
 */

import { ClientError, Status } from 'nice-grpc';
import type { Attempts, StubCall } from './attempts.ts';
import type { Endpoint } from './endpoints.ts';
import type { KindredError } from './error.ts';
import {
  AttemptFailed,
  errorOf,
  type Failure,
  failureOfItem,
  failureOfMismatch,
  isRetryable,
  outcomeOf,
  retryAfterMs,
} from './failure.ts';
import type { ItemStatus } from './gen/kindred/v1/types.ts';
import type { CallOptions, Causality, Expiry, Key, WriteOptions } from './options.ts';
import { MalformedResponse, TypeMismatch } from './results.ts';
import type { ValueLike } from './value.ts';

/** One key of a batch read. */
export interface BatchKey {
  readonly bucket: string;
  readonly key: Key;
}

/** One write in a batch. Its options override the batch's options. */
export type Mutation =
  | ({ readonly kind: 'put'; readonly value: ValueLike } & BatchKey & Causality & Expiry & WriteOptions)
  | ({ readonly kind: 'delete' } & BatchKey & Causality & WriteOptions);

/** The result of one item. `index` is the item's position in the batch. */
export type BatchResult<Result> =
  | { readonly kind: 'ok'; readonly index: number; readonly answer: Result }
  | { readonly kind: 'failed'; readonly index: number; readonly error: KindredError };

/** One message of the response stream. `index` is the item's position in this attempt's request. */
interface ItemResponse {
  readonly index: number;
  readonly status: ItemStatus | undefined;
}

/** An item that has no result yet. */
export interface OpenItem {
  /** The item's position in the batch. */
  readonly place: number;
  /** True if an earlier attempt may have applied this item. */
  readonly isUncertain: boolean;
}

/** The mutable state of an item that has no result yet. */
interface Item extends OpenItem {
  isUncertain: boolean;
  /** The transient failure that the server reported for this item in the last attempt. Undefined if the item got no response. */
  failure: Failure | undefined;
}

interface Batch<Response extends ItemResponse, Result> {
  readonly isWrite: boolean;
  readonly size: number;
  /** Returns the request ID of an item, or undefined for reads. */
  requestId(place: number): Uint8Array | undefined;
  send(items: readonly OpenItem[], endpoint: Endpoint, call: StubCall): AsyncIterable<Response>;
  /** Extracts the result from a response that has no error status. */
  read(response: Response): Result | undefined;
}

/** Yields one result per item, in order of arrival. If the call fails, throws one KindredError that covers all remaining items. */
export async function* runBatch<Response extends ItemResponse, Result>(
  batch: Batch<Response, Result>,
  attempts: Attempts,
  options: CallOptions,
): AsyncGenerator<BatchResult<Result>, void, undefined> {
  const { isWrite } = batch;
  const open = new Set<Item>(
    Array.from({ length: batch.size }, (_, place) => ({ place, isUncertain: false, failure: undefined })),
  );
  const arrivals = new Arrivals<BatchResult<Result>>();
  const fail = (item: Item, failure: Failure, attempt: number): void => {
    const { place, isUncertain } = item;
    const requestId = batch.requestId(place);
    const error = errorOf(failure, { isWrite, requestId, attempts: attempt, isUncertain });
    open.delete(item);
    arrivals.add({ kind: 'failed', index: place, error });
  };
  const left = new AbortController();
  const signal = options.signal === undefined ? left.signal : AbortSignal.any([options.signal, left.signal]);
  const run = attempts.run(
    {
      isWrite,
      isUncertain: () => [...open].some((item) => item.isUncertain),
      send: async (endpoint, call, { attempt, isUncertain }) => {
        const items = [...open];
        for (const item of items) {
          // If the item got no response and the previous call may have been applied, the item may have been applied too.
          if (item.failure === undefined) item.isUncertain ||= isUncertain;
          item.failure = undefined;
        }
        for await (const response of batch.send(items, endpoint, call)) {
          const item = items[response.index];
          if (item === undefined || !open.has(item)) continue;
          const result = resultOf(batch, response, endpoint);
          if ('answer' in result) {
            open.delete(item);
            arrivals.add({ kind: 'ok', index: item.place, answer: result.answer });
          } else if (isRetryable(result)) {
            item.failure = result;
            item.isUncertain ||= outcomeOf(result) === 'UNKNOWN';
          } else {
            fail(item, result, attempt);
          }
        }
        throwIfOpen([...open]);
      },
    },
    { ...options, signal },
  );
  run.then(
    () => arrivals.end(undefined),
    (error: KindredError) => {
      const isCancelled = error.code === 'CANCELLED';
      for (const item of open) {
        if (item.failure !== undefined && !isCancelled) fail(item, item.failure, error.attempts);
      }
      arrivals.end(open.size === 0 ? undefined : { error });
    },
  );
  try {
    yield* arrivals.all();
  } finally {
    // Cancel the call in case the caller broke out of the loop early.
    left.abort();
  }
}

/** Fails the attempt if any item has no result. If the failed items request different retry delays, the longest delay applies. */
function throwIfOpen(items: readonly Item[]): void {
  const failures = items.flatMap(({ failure }) => failure ?? []);
  const pending = items.length - failures.length;
  if (pending > 0) {
    throw new ClientError('', Status.UNAVAILABLE, `the stream ended with no response for ${pending} items`);
  }
  const [slowest] = failures.sort((one, other) => retryAfterMs(other) - retryAfterMs(one));
  if (slowest !== undefined) throw new AttemptFailed(slowest);
}

/** Converts a response to a result or a failure. A type mismatch fails only this item. */
function resultOf<Response extends ItemResponse, Result>(
  batch: Batch<Response, Result>,
  response: Response,
  { address }: Endpoint,
): { readonly answer: Result } | Failure {
  if (response.status !== undefined) return failureOfItem(response.status, address);
  try {
    const answer = batch.read(response);
    if (answer === undefined) throw new MalformedResponse('a batch item has neither a status nor a result');
    return { answer };
  } catch (error) {
    if (error instanceof TypeMismatch) return failureOfMismatch(error, address);
    throw error;
  }
}

/** A queue of results that the caller hasn't consumed yet. The batch size bounds its length. */
class Arrivals<Item> {
  #items: Item[] = [];
  #ended: { readonly failure: { readonly error: unknown } | undefined } | undefined;
  #wake: (() => void) | undefined;

  add(item: Item): void {
    this.#items.push(item);
    this.#wake?.();
  }

  end(failure: { readonly error: unknown } | undefined): void {
    this.#ended = { failure };
    this.#wake?.();
  }

  async *all(): AsyncGenerator<Item, void, undefined> {
    for (;;) {
      const items = this.#items;
      this.#items = [];
      yield* items;
      if (this.#items.length > 0) continue;
      if (this.#ended !== undefined) {
        if (this.#ended.failure !== undefined) throw this.#ended.failure.error;
        return;
      }
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }
}
