/** Assigns increments to a campaign's clients and records their outcomes. */

/** A counter that receives one slice of the increments. */
export interface Slice {
  readonly key: string;
  acknowledged: number;
  /** The number of failed increments that may have been applied. */
  unknown: number;
  /** The faults that were active while the counter was in use. */
  readonly faults: Set<string>;
}

export class CountingBoard {
  readonly slices: Map<string, Slice> = new Map();
  readonly #fromMs = performance.now();
  #left: number;
  /** The current fault. */
  fault = 'no fault';
  isOver = false;

  constructor(increments: number) {
    this.#left = increments;
  }

  get left(): number {
    return this.#left;
  }

  /** Returns the counter for a client's next increment, or `undefined` if no increments remain. */
  take(client: string): Slice | undefined {
    if (this.#left === 0) return undefined;
    this.#left--;
    const second = Math.floor((performance.now() - this.#fromMs) / 1000);
    const key = second % 2 === 0 ? `count/${second}` : `count/${second}/${client}`;
    let slice = this.slices.get(key);
    if (slice === undefined) {
      slice = { key, acknowledged: 0, unknown: 0, faults: new Set() };
      this.slices.set(key, slice);
    }
    slice.faults.add(this.fault);
    return slice;
  }

  /** Returns an increment that was definitely not applied to the pool. */
  giveBack(): void {
    this.#left++;
  }

  end(): void {
    this.isOver = true;
  }
}
