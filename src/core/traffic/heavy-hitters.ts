/**
 * Finds the most frequent names in bounded memory with Space-Saving (Metwally, Agrawal and El Abbadi, 2005). A new name replaces
 * the rarest one and inherits its count. Counts are never underestimated, and any name that makes up more than 1/capacity of the
 * input is tracked.
 */

export interface HeavyHitter {
  readonly name: string;
  /** The true count is between `count - error` and `count`. */
  readonly count: number;
  readonly error: number;
}

export class HeavyHitters {
  readonly #capacity: number;
  readonly #counts = new Map<string, { count: number; error: number }>();
  /** The names that had the lowest count in the last scan. */
  readonly #rarest: string[] = [];
  #least = 0;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  add(name: string, count = 1): void {
    const known = this.#counts.get(name);
    if (known !== undefined) {
      known.count += count;
      return;
    }
    const error = this.#counts.size < this.#capacity ? 0 : this.#takeRarest();
    this.#counts.set(name, { count: error + count, error });
  }

  /**
   * Evicts the least frequent name and returns its count. A full scan is needed only when no candidates are left from the previous
   * scan.
   */
  #takeRarest(): number {
    for (;;) {
      const name = this.#rarest.pop();
      if (name === undefined) this.#findRarest();
      else if (this.#counts.get(name)?.count === this.#least) {
        this.#counts.delete(name);
        return this.#least;
      }
    }
  }

  #findRarest(): void {
    this.#least = Number.POSITIVE_INFINITY;
    for (const { count } of this.#counts.values()) if (count < this.#least) this.#least = count;
    for (const [name, { count }] of this.#counts) if (count === this.#least) this.#rarest.push(name);
  }

  /** Returns the most frequent names first. Omits a name if most of its count was inherited from an evicted name. */
  top(limit: number): readonly HeavyHitter[] {
    return [...this.#counts]
      .map(([name, { count, error }]) => ({ name, count, error }))
      .filter(({ count, error }) => count >= 2 * error)
      .sort((one, other) => other.count - other.error - (one.count - one.error))
      .slice(0, limit);
  }
}
