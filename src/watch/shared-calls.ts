/**
 * Runs the calls of many watches a few at a time, and makes one call for all watches that are waiting for the same thing.
 *
 * A watch never joins a call that has already started. That call's result could be older than a state that the watch has sent.
 */

import { RenewedMap } from '../core/renewed-map.ts';
import type { Timers } from '../env/env.ts';
import type { Turnstile } from './turnstile.ts';

export interface SharedCallsDependencies<Request, Result> {
  readonly timers: Pick<Timers, 'endOfTick'>;
  /** Paces the callers that receive a result, because each of them then encodes a message. */
  readonly deliveries: Turnstile;
  readonly execute: (requests: readonly [Request, ...Request[]]) => Promise<Result>;
}

interface Caller<Request, Result> {
  readonly request: Request;
  readonly isWanted: () => boolean;
  readonly resolve: (result: Promise<Result> | undefined) => void;
}

export class SharedCalls<Request, Result> {
  readonly #deps: SharedCallsDependencies<Request, Result>;
  readonly #waiting = new RenewedMap<string, Caller<Request, Result>[]>();
  #free: number;
  #isScheduled = false;

  constructor(dependencies: SharedCallsDependencies<Request, Result>, callsMax: number) {
    this.#deps = dependencies;
    this.#free = callsMax;
  }

  /** Requests with the same name share a call. Resolves with `undefined` if the request is no longer wanted when the call starts. */
  run(name: string, request: Request, isWanted: () => boolean): Promise<Result | undefined> {
    return new Promise((resolve) => {
      const caller = { request, isWanted, resolve };
      const callers = this.#waiting.get(name);
      if (callers === undefined) this.#waiting.set(name, [caller]);
      else callers.push(caller);
      this.#startLater();
    });
  }

  #startLater(): void {
    if (this.#isScheduled || this.#free === 0 || this.#waiting.size === 0) return;
    this.#isScheduled = true;
    this.#deps.timers.endOfTick(() => {
      this.#isScheduled = false;
      for (const [name, callers] of this.#waiting) {
        if (this.#free === 0) return;
        this.#waiting.delete(name);
        void this.#call(callers);
      }
    });
  }

  async #call(all: readonly Caller<Request, Result>[]): Promise<void> {
    const callers = all.filter(({ isWanted, resolve }) => {
      if (isWanted()) return true;
      resolve(undefined);
      return false;
    });
    if (callers.length === 0) return;
    this.#free--;
    const result = this.#deps.execute(callers.map(({ request }) => request) as [Request, ...Request[]]);
    // Each caller receives the error.
    await result.catch(() => undefined);
    for (const { resolve } of callers) {
      const wait = this.#deps.deliveries.enter();
      if (wait !== undefined) await wait;
      resolve(result);
    }
    this.#free++;
    this.#startLater();
  }
}
