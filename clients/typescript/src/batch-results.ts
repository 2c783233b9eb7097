/** The results of a batch, which the caller can either await or iterate over. */

import { KindredError } from './error.ts';
import { deferred } from './waiting.ts';

/** The result of an item that succeeded. `index` is the item's position in the batch. */
export interface BatchSuccess<Result> {
  readonly kind: 'ok';
  readonly index: number;
  readonly answer: Result;
}

/** The result of one item. `index` is the item's position in the batch. */
export type BatchResult<Result> =
  | BatchSuccess<Result>
  | { readonly kind: 'failed'; readonly index: number; readonly error: KindredError };

/**
 * The results of a batch.
 *
 * - `await` returns them in the order of the items, and throws {@link BatchError} if any item failed.
 * - `for await` yields each one as it arrives, including those of failed items. If the call itself fails, the loop throws a
 *   KindredError that applies to every item that has no result yet.
 */
export type Batch<Result> = AsyncGenerator<BatchResult<Result>, void, undefined> &
  Pick<Promise<BatchSuccess<Result>[]>, 'then' | 'catch' | 'finally'>;

/**
 * At least one item of an awaited batch failed. `code` and `reason` describe the first failure. The outcome of a batch write is
 * NOT_APPLIED only if no item was applied, so check `results` for the outcome of each item.
 */
export class BatchError<Result = unknown> extends KindredError {
  override readonly name: string = 'BatchError';
  /** The results of all items, in order. */
  readonly results: readonly BatchResult<Result>[];

  constructor(results: readonly BatchResult<Result>[], requestId: Uint8Array | undefined) {
    const failed = results.filter((result) => result.kind === 'failed');
    const [{ index, error }] = failed as [(typeof failed)[number]];
    const isNotApplied = results.every((one) => one.kind === 'failed' && one.error.outcome === 'NOT_APPLIED');
    super(
      `${failed.length} of ${results.length} batch items failed; item ${index}: ${error.message}`,
      {
        ...error,
        outcome: requestId === undefined ? 'NONE' : isNotApplied ? 'NOT_APPLIED' : 'UNKNOWN',
        safeToRetry: failed.every((one) => one.error.safeToRetry),
        requestId,
      },
      { cause: error },
    );
    this.results = results;
  }
}

/** Runs a batch and reports each item's result. Rejects if the call fails. */
export type BatchRun<Result> = (
  onResult: (result: BatchResult<Result>) => void,
  left: AbortSignal,
) => Promise<void>;

/**
 * Exposes the results of `run`. A write, which has a `requestId`, starts immediately and always runs to completion. A read starts
 * when the caller asks for its results, and is canceled if the caller leaves the loop.
 */
export function batchOf<Result>(
  size: () => number,
  requestId: Uint8Array | undefined,
  run: BatchRun<Result>,
): Batch<Result> {
  const arrived: BatchResult<Result>[] = [];
  const left = new AbortController();
  let changed = deferred();
  let isOver = false;
  let running: Promise<void> | undefined;
  const wake = (): void => changed.resolve();
  const end = (): void => {
    isOver = true;
    wake();
  };
  const start = (): Promise<void> => {
    if (running !== undefined) return running;
    running = run((result) => {
      arrived.push(result);
      wake();
    }, left.signal);
    // The caller receives a failure when it reads the results, which can be much later.
    running.then(end, end);
    return running;
  };

  async function* iterate(): AsyncGenerator<BatchResult<Result>, void, undefined> {
    const done = start();
    try {
      for (let next = 0; next < arrived.length || !isOver; ) {
        const result = arrived[next];
        if (result === undefined) {
          changed = deferred();
          await changed.promise;
        } else {
          next += 1;
          yield result;
        }
      }
      await done;
    } finally {
      if (requestId === undefined) left.abort();
    }
  }

  async function inOrder(): Promise<BatchSuccess<Result>[]> {
    let error!: KindredError;
    await start().catch((failure: KindredError) => {
      if (arrived.length === 0) throw failure;
      error = failure;
    });
    const results = Array.from({ length: size() }, (_, index): BatchResult<Result> => {
      return { kind: 'failed', index, error };
    });
    for (const result of arrived) results[result.index] = result;
    if (results.every((result) => result.kind === 'ok')) return results;
    throw new BatchError(results, requestId);
  }

  if (requestId !== undefined) void start();
  const awaitable: Pick<Batch<Result>, 'then' | 'catch' | 'finally'> = {
    // biome-ignore lint/suspicious/noThenProperty: a batch is meant to be awaited
    then: (onResults, onError) => inOrder().then(onResults, onError),
    catch: (onError) => inOrder().catch(onError),
    finally: (onEnd) => inOrder().finally(onEnd),
  };
  return Object.assign(iterate(), awaitable);
}
