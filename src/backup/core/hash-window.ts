/**
 * A set of key hashes that fits in a fixed amount of memory. When it is full, it gives up its highest hashes, and from then on
 * covers only the hashes below `to`. The caller handles the rest with another window that starts there.
 *
 * A rewind uses this instead of merging two sorted streams, because the order of a backup depends on the number of partitions of
 * the cluster that it came from.
 */

import { assert } from '../../core/assert.ts';

const capacityFirst = 1_024;

export class HashWindow {
  readonly #from: number;
  readonly #capacityMax: number;
  #to = Number.POSITIVE_INFINITY;
  #hashes: Float64Array;
  #length = 0;
  #isSorted = true;

  constructor(from: number, capacityMax: number) {
    this.#from = from;
    this.#capacityMax = capacityMax;
    this.#hashes = new Float64Array(Math.min(capacityFirst, capacityMax));
  }

  /** The first hash that the window doesn't cover, or infinity if it has never been full. */
  get to(): number {
    return this.#to;
  }

  add(hash: number): void {
    if (this.#covers(hash) && this.#length === this.#hashes.length) this.#makeRoom();
    if (!this.#covers(hash)) return;
    this.#hashes[this.#length++] = hash;
    this.#isSorted = false;
  }

  /** Returns true only if it is certain that the hash was never added. */
  lacks(hash: number): boolean {
    if (!this.#covers(hash)) return false;
    const at = this.#firstAtLeast(hash);
    return at === this.#length || this.#hashes[at] !== hash;
  }

  #covers(hash: number): boolean {
    return hash >= this.#from && hash < this.#to;
  }

  #makeRoom(): void {
    if (this.#length < this.#capacityMax) {
      const larger = new Float64Array(Math.min(this.#length * 2, this.#capacityMax));
      larger.set(this.#hashes);
      this.#hashes = larger;
      return;
    }
    this.#sort();
    this.#to = this.#hashes[Math.floor(this.#length * 0.75)] as number;
    assert(this.#to > this.#from, 'a full window holds different hashes');
    this.#length = this.#firstAtLeast(this.#to);
  }

  #firstAtLeast(hash: number): number {
    this.#sort();
    let [low, high] = [0, this.#length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#hashes[middle] as number) < hash) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #sort(): void {
    if (!this.#isSorted) this.#hashes.subarray(0, this.#length).sort();
    this.#isSorted = true;
  }
}
