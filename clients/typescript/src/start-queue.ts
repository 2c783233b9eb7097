/**
 * Limits how many of a client's watches are starting at once. A node sheds requests that it can't handle promptly, so thousands of
 * watches that start or resume together would fail and would delay the client's other calls.
 */

import { deferred, resolvedOrAborted } from './waiting.ts';

const STARTING_MAX = 32;
/** How long one watch can hold its slot, so that a hung node can't block the queue. */
const SLOT_MS_MAX = 1000;

export class StartQueue {
  readonly #starting = new Set<() => void>();
  readonly #waiting = new Set<() => void>();

  /** Waits for a slot, or until `signal` is aborted. Returns a function that frees the slot and is safe to call again. */
  async enter(signal: AbortSignal): Promise<() => void> {
    const admitted = deferred();
    let timer: NodeJS.Timeout | undefined;
    const leave = (): void => {
      clearTimeout(timer);
      this.#waiting.delete(admit);
      if (!this.#starting.delete(admit)) return;
      const [next] = this.#waiting;
      next?.();
    };
    const admit = (): void => {
      this.#waiting.delete(admit);
      this.#starting.add(admit);
      timer = setTimeout(leave, SLOT_MS_MAX);
      admitted.resolve();
    };
    if (this.#starting.size < STARTING_MAX) admit();
    else this.#waiting.add(admit);
    await resolvedOrAborted(admitted.promise, signal);
    return leave;
  }
}
