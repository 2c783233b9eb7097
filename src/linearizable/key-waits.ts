/** Tracks requests that are waiting for an in-flight write of their key. */

import { Deadlines } from '../env/deadlines.ts';
import type { Env } from '../env/env.ts';
import type { LedKey } from './core/leadership.ts';

interface Wait {
  readonly key: LedKey;
  readonly stamp: number;
  /** Called with the number of acceptors that stored the write, or with `undefined` on timeout. */
  readonly end: (acked: number | undefined) => void;
}

export class KeyWaits {
  readonly #waits = new Map<LedKey, Set<Wait>>();
  readonly #deadlines: Deadlines<Wait>;

  constructor(env: Pick<Env, 'clock' | 'timers'>) {
    this.#deadlines = new Deadlines(env, (wait) => {
      this.#forget(wait);
      wait.end(undefined);
    });
  }

  /** Waits for a write with at least this version number. */
  add(key: LedKey, stamp: number, deadlineMs: number, end: Wait['end']): void {
    const wait: Wait = { key, stamp, end };
    const ofKey = this.#waits.get(key);
    if (ofKey === undefined) this.#waits.set(key, new Set([wait]));
    else ofKey.add(wait);
    this.#deadlines.add(wait, deadlineMs);
  }

  /** Wakes the requests that were waiting for a write, even if it failed. `acked` is the number of acceptors that stored it. */
  ended(key: LedKey, stamp: number, acked: number): void {
    const ofKey = this.#waits.get(key);
    if (ofKey === undefined) return;
    // Iterate over a copy, because a woken request may start waiting for the next write.
    const woken = [...ofKey].filter((wait) => wait.stamp <= stamp);
    for (const wait of woken) {
      this.#deadlines.delete(wait);
      this.#forget(wait);
    }
    for (const wait of woken) wait.end(acked);
  }

  #forget(wait: Wait): void {
    const ofKey = this.#waits.get(wait.key);
    ofKey?.delete(wait);
    if (ofKey?.size === 0) this.#waits.delete(wait.key);
  }
}
