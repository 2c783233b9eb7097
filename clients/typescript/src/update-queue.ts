/**
 * Runs a client's updates of one key one after another. If they raced, each would store and read the siblings of all the others.
 *
 * Correctness never depends on this order, so every wait has a limit. That keeps a nested update or a stuck function from blocking
 * the key.
 */

import { deferred, resolvedOrAborted, startTimer } from './waiting.ts';

/** An update holds up the next one for at most this long, or for a quarter of its own timeout. */
const HOLD_MS_MAX = 1000;

export class UpdateQueue {
  /** The functions that start each key's updates, in order. The first one has been called. */
  readonly #byKey = new Map<string, Set<() => void>>();

  /** The number of keys that have a queue. */
  get size(): number {
    return this.#byKey.size;
  }

  /** Calls `update` when it is first in the queue, when half of its timeout has elapsed, or when `signal` is aborted. */
  async run<Result>(
    key: string,
    { timeoutMs, signal }: { readonly timeoutMs: number; readonly signal?: AbortSignal | undefined },
    update: () => Promise<Result>,
  ): Promise<Result> {
    const queue = this.#byKey.get(key) ?? new Set<() => void>();
    const started = deferred();
    let timer: NodeJS.Timeout | undefined;
    const start = (): void => {
      timer ??= startTimer(leave, Math.min(HOLD_MS_MAX, timeoutMs / 4));
      started.resolve();
    };
    const leave = (): void => {
      clearTimeout(timer);
      if (!queue.delete(start)) return;
      const [first] = queue;
      if (first === undefined) this.#byKey.delete(key);
      else first();
    };
    this.#byKey.set(key, queue.add(start));
    try {
      if (queue.size === 1) start();
      else await resolvedOrAborted(started.promise, signal ?? new AbortController().signal, timeoutMs / 2);
      return await update();
    } finally {
      leave();
    }
  }
}
