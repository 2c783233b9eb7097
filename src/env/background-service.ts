/** The common lifecycle of a node's background services. */

import type { Timer, Timers } from './env.ts';

/** Work that runs between a node's start and its shutdown, without a client waiting for it. */
export interface BackgroundService {
  start?(): void;
  /** Stops scheduling new work, and resolves when in-flight work has finished. It's safe to call before `start` or repeatedly. */
  stop(): Promise<void> | void;
}

/** Tracks a service's in-flight tasks, and aborts them through one signal. A service with timers uses `TaskGroup` instead. */
export class AbortableTasks {
  readonly #controller = new AbortController();
  readonly #running = new Set<Promise<unknown>>();
  readonly #onError: (error: unknown) => void;

  /** `onError` receives the error of every task that fails. */
  constructor(onError: (error: unknown) => void) {
    this.#onError = onError;
  }

  /** Aborted when `stop` is called. */
  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  /** Runs `task` now, unless `stop` has been called. Resolves when the task has finished, and never rejects. */
  async run(task: Task): Promise<void> {
    if (this.signal.aborted) return;
    const running = (async () => task(this.signal))().catch(this.#onError);
    this.#running.add(running);
    await running;
    this.#running.delete(running);
  }

  /** Aborts the signal, and resolves when all tasks have finished. */
  async stop(): Promise<void> {
    this.#controller.abort();
    await Promise.all(this.#running);
  }
}

/** Adds timers to `AbortableTasks`. A service that runs all of its work through this class shuts down just by calling `stop`. */
export class TaskGroup extends AbortableTasks {
  readonly #timers: Pick<Timers, 'after' | 'every'>;
  readonly #pending = new Set<Timer>();

  constructor(timers: Pick<Timers, 'after' | 'every'>, onError: (error: unknown) => void) {
    super(onError);
    this.#timers = timers;
  }

  /** Runs `task` once after `delayMs`. */
  after(delayMs: number, task: Task): Timer {
    const timer = this.#track(
      this.#timers.after(delayMs, () => {
        timer.cancel();
        void this.run(task);
      }),
    );
    return timer;
  }

  /** Runs `task` every `intervalMs`. Skips a run while the previous one is still in progress. */
  every(intervalMs: number, task: Task): Timer {
    let isRunning = false;
    const runOnce = async (): Promise<void> => {
      if (isRunning) return;
      isRunning = true;
      await this.run(task);
      isRunning = false;
    };
    return this.#track(this.#timers.every(intervalMs, () => void runOnce()));
  }

  /** Aborts the signal, cancels the timers, and resolves when all tasks have finished. */
  override stop(): Promise<void> {
    const stopped = super.stop();
    for (const timer of this.#pending) timer.cancel();
    return stopped;
  }

  #track(timer: Timer): Timer {
    const tracked = {
      cancel: (): void => {
        this.#pending.delete(tracked);
        timer.cancel();
      },
    };
    if (this.signal.aborted) timer.cancel();
    else this.#pending.add(tracked);
    return tracked;
  }
}

type Task = (signal: AbortSignal) => unknown;
