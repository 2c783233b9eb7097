/**
 * Limits the memory that unauthenticated callers share. When the memory runs out, the caller that holds the
 * most is evicted. In a tie, the oldest caller is evicted. Rejecting the newest caller instead would let idle
 * callers lock out health probes and peers, which need only a little memory for a short time.
 */

export class MemoryShare<Holder> {
  readonly #bytesMax: number;
  readonly #held = new Map<Holder, number>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /**
   * Charges bytes to a holder, and returns the holders to evict. Their bytes have already been released. The
   * result may include `holder` itself.
   */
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
