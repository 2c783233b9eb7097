/** How long exports and imports keep trying while nothing succeeds. */

import type { CallFailure } from '../client/failure.ts';

const timeoutMs = 60_000;
const pauseMsMin = 100;
const pauseMsMax = 5_000;

const passing: ReadonlySet<string> = new Set([
  'UNAVAILABLE',
  'ABORTED',
  'CANCELLED',
  'DEADLINE_EXCEEDED',
  'RESOURCE_EXHAUSTED',
  'INTERNAL',
]);
const lasting: ReadonlySet<string> = new Set(['TOO_LARGE', 'DISK_FULL']);

/** Whether it may help to try again. */
export function isPassing({ code, reason, hasNewToken }: CallFailure): boolean {
  return hasNewToken || (passing.has(code) && !lasting.has(reason));
}

export class RetryBudget {
  readonly #signal: AbortSignal;
  #sinceMs = performance.now();
  #pauseMs = pauseMsMin;

  constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  /** Something has been done. */
  renew(): void {
    this.#sinceMs = performance.now();
    this.#pauseMs = pauseMsMin;
  }

  /** Waits a little, or throws the failure if nothing has been done for too long. */
  async pause(failure: CallFailure): Promise<void> {
    if (performance.now() - this.#sinceMs > timeoutMs) throw failure;
    const { retryAfter } = failure.detail ?? {};
    const askedMs = retryAfter === undefined ? 0 : retryAfter.seconds * 1_000 + retryAfter.nanos / 1e6;
    const waitMs = Math.max(this.#pauseMs, askedMs);
    this.#pauseMs = Math.min(pauseMsMax, 2 * this.#pauseMs);
    await new Promise<void>((resolve) => {
      const timer = setTimeout(done, waitMs);
      const signal = this.#signal;
      function done(): void {
        clearTimeout(timer);
        signal.removeEventListener('abort', done);
        resolve();
      }
      signal.addEventListener('abort', done);
    });
  }
}
