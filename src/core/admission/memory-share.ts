/**
 * The memory that unauthenticated callers share. When it runs out, the largest holder is evicted, or the oldest among equals.
 * Rejecting the newest holder instead would let idle callers lock out a health probe or a peer, which need little memory briefly.
 */

export class MemoryShare<Holder> {
  readonly #bytesMax: number;
  readonly #held = new Map<Holder, number>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Adds to a holder's bytes. Returns the holders to evict, which are already released and may include this one. */
  charge(holder: Holder, bytes: number): readonly Holder[] {
    this.#held.set(holder, (this.#held.get(holder) ?? 0) + bytes);
    this.#bytes += bytes;
    const evicted: Holder[] = [];
    while (this.#bytes > this.#bytesMax) {
      let largest = holder;
      let largestBytes = 0;
      for (const [other, held] of this.#held)
        if (held > largestBytes) [largest, largestBytes] = [other, held];
      this.release(largest);
      evicted.push(largest);
    }
    return evicted;
  }

  release(holder: Holder): void {
    this.#bytes -= this.#held.get(holder) ?? 0;
    this.#held.delete(holder);
  }
}
