/** Runs closed loops in the background. Each loop repeats `step` until the loops are stopped or a step throws. */
export class Loops {
  readonly #stopping = new AbortController();
  readonly #errors: unknown[] = [];
  readonly #running: Promise<unknown>;

  constructor(count: number, step: (loop: number, iteration: number, stop: AbortSignal) => Promise<unknown>) {
    const { signal } = this.#stopping;
    const run = async (loop: number): Promise<void> => {
      try {
        for (let iteration = 0; !signal.aborted; iteration++) await step(loop, iteration, signal);
      } catch (error) {
        this.#errors.push(error);
        this.#stopping.abort();
      }
    };
    this.#running = Promise.all(Array.from({ length: count }, (_, loop) => run(loop)));
  }

  get isRunning(): boolean {
    return !this.#stopping.signal.aborted;
  }

  /** Waits for the steps in progress. The first call rejects if a step has thrown. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    await this.#running;
    if (this.#errors.length > 0) throw this.#errors.splice(0)[0];
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}
