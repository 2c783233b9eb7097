/**
 * A batch sends many keys in one call and streams back their results. An item is retried on another endpoint only if it had a
 * transient failure, or if the connection broke before its response arrived.
 */

import { ClientError, Status } from 'nice-grpc';
import type { Attempts, StubCall } from './attempts.ts';
import type { BatchResult } from './batch-results.ts';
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

interface BatchCall<Response extends ItemResponse, Result> {
  readonly isWrite: boolean;
  /** The positions of the items to send. */
  readonly places: readonly number[];
  /** Returns the request ID of an item, or undefined for reads. */
  requestId(place: number): Uint8Array | undefined;
  /** Reports whether the caller supplied an item's request ID. */
  isResent?(place: number): boolean;
  send(items: readonly OpenItem[], endpoint: Endpoint, call: StubCall): AsyncIterable<Response>;
  /** Extracts the result from a response that has no error status. */
  read(response: Response): Result | undefined;
  onResult(result: BatchResult<Result>): void;
}

/** Reports one result per item, in order of arrival. If the call fails, throws one KindredError that covers all remaining items. */
export async function runBatch<Response extends ItemResponse, Result>(
  batch: BatchCall<Response, Result>,
  attempts: Attempts,
  options: CallOptions,
): Promise<void> {
  const { isWrite } = batch;
  const open = new Set<Item>(
    batch.places.map((place) => ({ place, isUncertain: false, failure: undefined })),
  );
  const fail = (item: Item, failure: Failure, attempt: number): void => {
    const { place, isUncertain } = item;
    const requestId = batch.requestId(place);
    const isResent = batch.isResent?.(place);
    const error = errorOf(failure, { isWrite, requestId, attempts: attempt, isUncertain, isResent });
    open.delete(item);
    batch.onResult({ kind: 'failed', index: place, error });
  };
  const run = attempts.run(
    {
      isWrite,
      isUncertain: () => [...open].some((item) => item.isUncertain),
      get isResent() {
        return [...open].some(({ place }) => batch.isResent?.(place));
      },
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
            batch.onResult({ kind: 'ok', index: item.place, answer: result.answer });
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
    options,
  );
  await run.catch((error: KindredError) => {
    const isCancelled = error.code === 'CANCELLED';
    for (const item of open) {
      if (item.failure !== undefined && !isCancelled) fail(item, item.failure, error.attempts);
    }
    if (open.size > 0) throw error;
  });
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
  batch: BatchCall<Response, Result>,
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
