/** Keeps one timer for each key, and limits how many of the timers' tasks run concurrently. */

import type { Timer, Timers } from '../env/env.ts';

/**
 * Returns the delay until it should run again, or `undefined` if it is done. `isCurrent` returns false once the timer has been
 * replaced or deleted.
 */
export type KeyTask = (isCurrent: () => boolean) => Promise<number | undefined>;

interface Entry {
  readonly name: string;
  readonly task: KeyTask;
  timer?: Timer;
}

const tasksMax = 128;

export class KeyTimers {
  readonly #timers: Timers;
  readonly #onError: (error: unknown) => void;
  readonly #entries = new Map<string, Entry>();
  readonly #due = new Set<Entry>();
  #workers = 0;

  constructor(timers: Timers, onError: (error: unknown) => void) {
    this.#timers = timers;
    this.#onError = onError;
  }

  get isEmpty(): boolean {
    return this.#entries.size === 0;
  }

  set(name: string, delayMs: number, task: KeyTask): void {
    const entry = { name, task };
    this.delete(entry.name);
    this.#entries.set(entry.name, entry);
    this.#start(entry, delayMs);
  }

  clear(): void {
    for (const name of this.#entries.keys()) this.delete(name);
  }

  delete(name: string): void {
    const entry = this.#entries.get(name);
    if (entry === undefined) return;
    entry.timer?.cancel();
    this.#due.delete(entry);
    this.#entries.delete(name);
  }

  #start(entry: Entry, delayMs: number): void {
    entry.timer = this.#timers.after(delayMs, () => {
      this.#due.add(entry);
      if (this.#workers < tasksMax) this.#work().catch(this.#onError);
    });
  }

  async #work(): Promise<void> {
    this.#workers++;
    try {
      for (const entry of this.#due) {
        this.#due.delete(entry);
        const isCurrent = (): boolean => this.#entries.get(entry.name) === entry;
        const delayMs = await entry.task(isCurrent);
        if (!isCurrent()) continue;
        if (delayMs === undefined) this.delete(entry.name);
        else this.#start(entry, delayMs);
      }
    } finally {
      this.#workers--;
    }
  }
}
