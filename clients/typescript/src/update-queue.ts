/**
 * Runs a client's updates of one key one after another. If they raced, each would store and read the siblings of all the others.
 *
 * The queue only saves work, so it must not fail an update. Every wait has a limit, which keeps a nested update or a stuck function
 * from blocking the key, and an update's timeout starts after its wait.
 */

import { deferred, resolvedOrAborted, startTimer } from './waiting.ts';

/** An update holds up the next one for at most this long, or for a quarter of its own timeout. */
const HOLD_MS_MAX = 1000;

/** An update's place in the queue. */
export interface Place {
  /** The update sets this while the caller's function runs. */
  isInFunction: boolean;
}

export class UpdateQueue {
  /** The functions that start each key's updates, in order. The first one has been called. */
  readonly #byKey = new Map<string, Set<() => void>>();

  /** The number of keys that have a queue. */
  get size(): number {
    return this.#byKey.size;
  }

  /** Calls `update` when it is first in the queue, when it has waited for half of `timeoutMs`, or when `signal` is aborted. */
  async run<Result>(
    key: string,
    { timeoutMs, signal }: { readonly timeoutMs: number; readonly signal?: AbortSignal | undefined },
    update: (place: Place) => Promise<Result>,
  ): Promise<Result> {
    const queue = this.#byKey.get(key) ?? new Set<() => void>();
    const place: Place = { isInFunction: false };
    const started = deferred();
    let timer: NodeJS.Timeout | undefined;
    const start = (): void => {
      timer ??= startTimer(leave, Math.min(HOLD_MS_MAX, timeoutMs / 4));
      started.resolve();
    };
    const leave = (): void => {
      clearTimeout(timer);
      if (!queue.delete(start)) return;
      // A slow function releases all updates at once. If they passed it one by one, the later ones would read its sibling.
      if (place.isInFunction) {
        for (const other of queue) other();
        queue.clear();
      }
      const [first] = queue;
      if (first === undefined) this.#byKey.delete(key);
      else first();
    };
    this.#byKey.set(key, queue.add(start));
    try {
      if (queue.size === 1) start();
      else await resolvedOrAborted(started.promise, signal ?? new AbortController().signal, timeoutMs / 2);
      return await update(place);
    } finally {
      place.isInFunction = false;
      leave();
    }
  }
}
