/**
 * Promise-based wait helpers built on `Env`. Third-party equivalents use real timers, so they can't run in the simulator.
 *
 * Aborting a signal makes a wait resolve early instead of rejecting, because stopping is not an error. Callers should check
 * `signal.aborted` afterward.
 */

import type { Timers } from './env.ts';

/** Resolves after `delayMs`, or as soon as `signal` is aborted. */
export function sleep(timers: Pick<Timers, 'after'>, delayMs: number, signal?: AbortSignal): Promise<void> {
  if (signal?.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const wake = (): void => {
      timer.cancel();
      signal?.removeEventListener('abort', wake);
      resolve();
    };
    const timer = timers.after(delayMs, wake);
    signal?.addEventListener('abort', wake);
  });
}

/** Resolves with true when `promise` does, or with false after `timeoutMs`. Rejects if `promise` rejects in time. */
export function within(
  timers: Pick<Timers, 'after'>,
  timeoutMs: number,
  promise: Promise<unknown>,
): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const timer = timers.after(Math.max(0, timeoutMs), () => resolve(false));
    promise.then(() => resolve(true), reject).finally(() => timer.cancel());
  });
}

/** Resolves after the event loop has run everything that is ready now. Long loops call it so that they don't delay requests. */
export function yieldToEventLoop(timers: Pick<Timers, 'endOfTick'>): Promise<void> {
  return new Promise((resolve) => timers.endOfTick(resolve));
}

/** Limits how many tasks run at once. Waiting tasks start in FIFO order. */
export class Semaphore {
  readonly #waiting: (() => void)[] = [];
  #free: number;

  constructor(permits: number) {
    this.#free = permits;
  }

  async run<Result>(task: () => Promise<Result>): Promise<Result> {
    if (this.#free === 0) await new Promise<void>((resolve) => this.#waiting.push(resolve));
    else this.#free--;
    try {
      return await task();
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#free++;
      else next();
    }
  }
}

/**
 * Calls `task` for each item, with at most `concurrency` calls in flight. No further call starts after one fails or `signal` is
 * aborted. Settles only when all calls have finished, and rejects with the first error.
 */
export async function forEachConcurrently<Item>(
  items: Iterable<Item>,
  concurrency: number,
  task: (item: Item) => Promise<unknown>,
  signal?: AbortSignal,
): Promise<void> {
  const iterator = items[Symbol.iterator]();
  const errors: unknown[] = [];
  const work = async (): Promise<void> => {
    while (errors.length === 0 && !signal?.aborted) {
      const next = iterator.next();
      if (next.done) return;
      await task(next.value);
    }
  };
  await Promise.all(Array.from({ length: concurrency }, () => work().catch((error) => errors.push(error))));
  if (errors.length > 0) throw errors[0];
}

/**
 * Like `forEachConcurrently`, for items that arrive in batches of any size. It requests the next batch as soon as the calls for the last
 * one have started, so the number of calls in flight never drops at the end of a batch.
 */
export async function forEachOfBatches<Item>(
  batches: AsyncIterable<readonly Item[]>,
  concurrency: number,
  task: (item: Item) => Promise<unknown>,
  signal?: AbortSignal,
): Promise<void> {
  const errors: unknown[] = [];
  let running = 0;
  let onEnded = (): void => {};
  const ended = (): void => {
    running--;
    onEnded();
  };
  const failed = (error: unknown): void => {
    errors.push(error);
    ended();
  };
  const nextEnd = (): Promise<void> =>
    new Promise((resolve) => {
      onEnded = resolve;
    });
  const isStopped = (): boolean => errors.length > 0 || signal?.aborted === true;
  try {
    for await (const batch of batches) {
      for (const item of batch) {
        while (running >= concurrency) await nextEnd();
        if (isStopped()) break;
        running++;
        task(item).then(ended, failed);
      }
      if (isStopped()) break;
    }
  } finally {
    while (running > 0) await nextEnd();
  }
  if (errors.length > 0) throw errors[0];
}
