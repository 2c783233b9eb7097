/** Keeps one timer for each key, and limits how many of the timers' tasks run concurrently. */

import type { Timer, Timers } from '../env/env.ts';
import { nameOf } from '../env/key-name.ts';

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
  readonly #total: { count: number };
  readonly #entries = new Map<string, Entry>();
  readonly #due = new Set<Entry>();
  #workers = 0;

  /** `total` counts the timers of all instances that share it. */
  constructor(timers: Timers, onError: (error: unknown) => void, total: { count: number } = { count: 0 }) {
    this.#timers = timers;
    this.#onError = onError;
    this.#total = total;
  }

  set(recordKey: Uint8Array, delayMs: number, task: KeyTask): void {
    const entry = { name: nameOf(recordKey), task };
    this.#remove(entry.name);
    this.#entries.set(entry.name, entry);
    this.#total.count++;
    this.#start(entry, delayMs);
  }

  delete(recordKey: Uint8Array): void {
    if (this.#entries.size > 0) this.#remove(nameOf(recordKey));
  }

  clear(): void {
    for (const name of this.#entries.keys()) this.#remove(name);
  }

  #remove(name: string): void {
    const entry = this.#entries.get(name);
    if (entry === undefined) return;
    entry.timer?.cancel();
    this.#due.delete(entry);
    this.#entries.delete(name);
    this.#total.count--;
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
        if (delayMs === undefined) this.#remove(entry.name);
        else this.#start(entry, delayMs);
      }
    } finally {
      this.#workers--;
    }
  }
}
