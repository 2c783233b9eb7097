/** A small, fast PRNG for test schedules (mulberry32 with a mixed seed). A seed gives the same sequence on every machine. */
export class SeededRandom {
  #state: number;

  constructor(seed: number) {
    // Runs use consecutive seeds, which must not produce similar streams.
    this.#state =
      Math.imul(seed ^ (seed >>> 16), 0x45d9f3b) ^
      Math.imul(Math.floor(seed / 0x1_0000_0000) + 1, 0x9e3779b1);
  }

  /** Returns an unsigned 32-bit integer. */
  next(): number {
    this.#state = (this.#state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(this.#state ^ (this.#state >>> 15), 1 | this.#state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return (mixed ^ (mixed >>> 14)) >>> 0;
  }

  /** Returns an integer from 0 to `bound` - 1. */
  below(bound: number): number {
    return Math.floor((this.next() / 0x1_0000_0000) * bound);
  }

  /** Returns an integer from `least` to `most`, inclusive. */
  between(least: number, most: number): number {
    return least + this.below(most - least + 1);
  }

  percent(percent: number): boolean {
    return this.below(100) < percent;
  }

  /** Returns a random element of `items`, which must not be empty. */
  pick<T>(items: readonly T[]): T {
    return items[this.below(items.length)] as T;
  }
}
