/** Lets callers through in groups of a fixed size, in FIFO order, so that other work can run between the groups. */
export class Turnstile {
  readonly #groupSize: number;
  readonly #later: (task: () => void) => void;
  readonly #waiting: (() => void)[] = [];
  #free: number;
  #isScheduled = false;

  /** `later` schedules the next group. */
  constructor(groupSize: number, later: (task: () => void) => void) {
    this.#groupSize = groupSize;
    this.#later = later;
    this.#free = groupSize;
  }

  /** Returns `undefined` if the caller needn't wait. */
  enter(): Promise<void> | undefined {
    this.#schedule();
    if (this.#free === 0) return new Promise((resolve) => this.#waiting.push(resolve));
    this.#free--;
    return undefined;
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#later(() => {
      this.#isScheduled = false;
      const group = this.#waiting.splice(0, this.#groupSize);
      this.#free = this.#groupSize - group.length;
      if (group.length > 0) this.#schedule();
      for (const resolve of group) resolve();
    });
  }
}
