/** A lock that admits either many concurrent writers or one exclusive writer. */

export class WriteGate {
  #writing = 0;
  #removing = 0;
  #alone: Promise<void> | undefined;
  readonly #waiting: (() => void)[] = [];

  /** Runs a short task concurrently with other writers. */
  async write<Result>(task: () => Promise<Result>): Promise<Result> {
    while (this.#alone !== undefined) await this.#alone;
    this.#writing++;
    try {
      return await task();
    } finally {
      this.#writing--;
      this.#wake();
    }
  }

  /** Runs a removal, which may be slow. An exclusive task (`alone`) waits for removals without blocking other writers. */
  async remove(task: () => Promise<void>): Promise<void> {
    while (this.#alone !== undefined) await this.#alone;
    this.#removing++;
    try {
      await task();
    } finally {
      this.#removing--;
      this.#wake();
    }
  }

  /** Runs a task with exclusive access. Only one such task runs at a time. */
  async alone(task: () => Promise<void>): Promise<void> {
    while (this.#removing > 0) await this.#change();
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#alone = promise;
    try {
      while (this.#writing > 0) await this.#change();
      await task();
    } finally {
      this.#alone = undefined;
      resolve();
    }
  }

  /** Resolves when no task is running. */
  async idle(): Promise<void> {
    while (this.#writing + this.#removing > 0 || this.#alone !== undefined)
      await (this.#alone ?? this.#change());
  }

  #change(): Promise<void> {
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  #wake(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}
