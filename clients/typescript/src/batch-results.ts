/** The results of a batch. The caller iterates over them, and can also await those of a write. */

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
 * Yields each item's result as it arrives, including those of failed items. If the call itself fails, the loop throws a KindredError
 * that applies to every item that has no result yet.
 */
export type BatchStream<Result> = AsyncGenerator<BatchResult<Result>, void, undefined>;

/**
 * The results of a batch write. `await` returns them in the order of the items, and throws {@link BatchError} if any item failed.
 * `for await` reads them as a {@link BatchStream}. If you have done neither when the batch fails, that is an unhandled rejection.
 */
export type Batch<Result> = BatchStream<Result> &
  Pick<Promise<BatchSuccess<Result>[]>, 'then' | 'catch' | 'finally'>;

/**
 * At least one item of an awaited batch failed. `code` and `reason` describe the first failure. The outcome of a batch write is
 * NOT_APPLIED only if no item was applied, so check `results` for the outcome of each item.
 */
export class BatchError<Result = unknown> extends KindredError {
  override readonly name: string = 'BatchError';
  /** The results of all items, in order. */
  readonly results: readonly BatchResult<Result>[];

  constructor(results: readonly BatchResult<Result>[], requestId: Uint8Array) {
    const failed = results.filter((result) => result.kind === 'failed');
    const [{ index, error }] = failed as [(typeof failed)[number]];
    const isNotApplied = results.every((one) => one.kind === 'failed' && one.error.outcome === 'NOT_APPLIED');
    super(
      `${failed.length} of ${results.length} batch items failed; item ${index}: ${error.message}`,
      {
        ...error,
        outcome: isNotApplied ? 'NOT_APPLIED' : 'UNKNOWN',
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

/** A batch in flight, with the results that have arrived so far. */
class RunningBatch<Result> {
  readonly arrived: BatchResult<Result>[] = [];
  readonly done: Promise<void>;
  #changed = deferred();
  #isOver = false;

  constructor(run: BatchRun<Result>, left: AbortSignal) {
    this.done = run((result) => {
      this.arrived.push(result);
      this.#changed.resolve();
    }, left);
    const end = (): void => {
      this.#isOver = true;
      this.#changed.resolve();
    };
    // The caller receives a failure when it reads the results, which can be much later.
    this.done.then(end, end);
  }

  async *results(): BatchStream<Result> {
    for (let next = 0; next < this.arrived.length || !this.#isOver; ) {
      const result = this.arrived[next];
      if (result === undefined) {
        this.#changed = deferred();
        await this.#changed.promise;
      } else {
        next += 1;
        yield result;
      }
    }
    await this.done;
  }
}

/** Starts a batch read when the caller asks for its results, and cancels it if the caller leaves the loop. */
export async function* readBatch<Result>(run: BatchRun<Result>): BatchStream<Result> {
  const left = new AbortController();
  try {
    yield* new RunningBatch(run, left.signal).results();
  } finally {
    left.abort();
  }
}

/** Starts a batch write immediately. It always runs to completion. */
export function writeBatch<Result>(
  size: () => number,
  requestId: Uint8Array,
  run: BatchRun<Result>,
): Batch<Result> {
  const batch = new RunningBatch(run, new AbortController().signal);
  let hasReader = false;

  async function inOrder(): Promise<BatchSuccess<Result>[]> {
    let error!: KindredError;
    await batch.done.catch((failure: KindredError) => {
      if (batch.arrived.length === 0) throw failure;
      error = failure;
    });
    const results = Array.from({ length: size() }, (_, index): BatchResult<Result> => {
      return { kind: 'failed', index, error };
    });
    for (const result of batch.arrived) results[result.index] = result;
    if (results.every((result) => result.kind === 'ok')) return results;
    throw new BatchError(results, requestId);
  }

  const outcome = inOrder();
  outcome.catch((error: unknown) => {
    // An invalid batch fails at once, so give the caller time to start reading.
    setImmediate(() => {
      // Fail as an unawaited put does.
      if (!hasReader) void Promise.reject(error);
    });
  });

  function read(): typeof outcome {
    hasReader = true;
    return outcome;
  }

  async function* iterate(): BatchStream<Result> {
    hasReader = true;
    yield* batch.results();
  }

  const awaitable: Pick<Batch<Result>, 'then' | 'catch' | 'finally'> = {
    // biome-ignore lint/suspicious/noThenProperty: a batch write is meant to be awaited
    then: (onResults, onError) => read().then(onResults, onError),
    catch: (onError) => read().catch(onError),
    finally: (onEnd) => read().finally(onEnd),
  };
  return Object.assign(iterate(), awaitable);
}
