/**
 * Maps 32-bit hashes to entry numbers in one typed array, with two-choice hashing (Azar, Broder, Karlin and
 * Upfal, "Balanced Allocations", 1994). An entry goes into the emptier of two buckets, so a lookup checks at
 * most 16 slots, regardless of the keys.
 */

/** The entry number that means "no entry". */
export const noEntry = 0;

/** A slot is a hash and an entry number. A bucket has eight slots, which is the size of one cache line. */
const bucketWords = 16;
const slotsMin = 16;
const noSlots = new Int32Array(0);

export class FlatIndex {
  readonly #matches: (entry: number) => boolean;
  readonly #overflow: (entry: number) => void;
  #words: Int32Array = noSlots;
  #size = 0;

  /**
   * `matches` returns true if an entry has the key that the caller of `find` is looking for. If both of an
   * entry's buckets are full, the index passes the entry to `overflow` instead of storing it. This
   * practically never happens unless keys are chosen to collide.
   */
  constructor(matches: (entry: number) => boolean, overflow: (entry: number) => void) {
    this.#matches = matches;
    this.#overflow = overflow;
  }

  /**
   * The size of the table. A growing index uses 16 to 32 bytes per entry. After deletions, it can use up to
   * 128 bytes per entry before it shrinks.
   */
  get bytes(): number {
    return this.#words.byteLength;
  }

  /** True if the next entry doubles the table. */
  get isFull(): boolean {
    return 4 * this.#size >= this.#words.length;
  }

  find(hash: number): number {
    if (this.#size === 0) return noEntry;
    return this.#findIn(this.#bucketOf(hash), hash) || this.#findIn(this.#bucketOf(secondHash(hash)), hash);
  }

  #findIn(bucket: number, hash: number): number {
    const words = this.#words;
    for (let at = bucket; at < bucket + bucketWords; at += 2) {
      if (words[at] !== hash) continue;
      const entry = words[at + 1] as number;
      if (entry !== noEntry && this.#matches(entry)) return entry;
    }
    return noEntry;
  }

  add(hash: number, entry: number): void {
    if (this.isFull) this.#resize(Math.max(slotsMin, this.#words.length));
    this.#place(hash, entry);
  }

  /** Returns false if the entry isn't in the index. */
  delete(hash: number, entry: number): boolean {
    if (this.#size === 0) return false;
    let at = this.#slotOf(this.#bucketOf(hash), entry);
    if (at < 0) at = this.#slotOf(this.#bucketOf(secondHash(hash)), entry);
    if (at < 0) return false;
    this.#words[at + 1] = noEntry;
    const slots = this.#words.length / 2;
    if (16 * --this.#size < slots && slots > slotsMin) this.#resize(slots / 2);
    return true;
  }

  #slotOf(bucket: number, entry: number): number {
    const words = this.#words;
    for (let at = bucket; at < bucket + bucketWords; at += 2) if (words[at + 1] === entry) return at;
    return -1;
  }

  #place(hash: number, entry: number): void {
    const first = this.#bucketOf(hash);
    const second = this.#bucketOf(secondHash(hash));
    const at = this.#slotOf(this.#freeIn(first) >= this.#freeIn(second) ? first : second, noEntry);
    if (at < 0) {
      this.#overflow(entry);
      return;
    }
    this.#words[at] = hash;
    this.#words[at + 1] = entry;
    this.#size++;
  }

  #freeIn(bucket: number): number {
    const words = this.#words;
    let free = 0;
    for (let at = bucket + 1; at < bucket + bucketWords; at += 2) if (words[at] === noEntry) free++;
    return free;
  }

  #bucketOf(hash: number): number {
    return (hash << 4) & (this.#words.length - 1);
  }

  #resize(slots: number): void {
    const before = this.#words;
    const words = new Int32Array(2 * slots);
    this.#words = words;
    if (words.length < before.length) {
      this.#size = 0;
      for (let at = 0; at < before.length; at += 2)
        if (before[at + 1] !== noEntry) this.#place(before[at] as number, before[at + 1] as number);
      return;
    }
    // Split each bucket in two. Each entry keeps using the same one of its two hashes, and the same slot
    // within its bucket. The loop therefore accesses memory sequentially, which keeps the pause short for a
    // large table.
    for (let at = 0; at < before.length; at += 2) {
      const hash = before[at] as number;
      const entry = before[at + 1] as number;
      if (entry === noEntry) continue;
      const slot = at % bucketWords;
      const isFirst = ((hash << 4) & (before.length - 1)) === at - slot;
      const to = this.#bucketOf(isFirst ? hash : secondHash(hash)) + slot;
      words[to] = hash;
      words[to + 1] = entry;
    }
  }
}

function secondHash(hash: number): number {
  const product = Math.imul(hash ^ (hash >>> 16), 0x2c1b_3c6d);
  return product ^ (product >>> 15);
}

/**
 * MurmurHash3 (Austin Appleby) of the first `count` words. The hash has no secret key, so callers must
 * tolerate deliberate collisions.
 */
export function hashOfWords(words: Int32Array, count: number, seed: number): number {
  let hash = seed;
  for (let at = 0; at < count; at++) {
    const word = Math.imul(words[at] as number, 0xcc9e_2d51);
    hash ^= Math.imul((word << 15) | (word >>> 17), 0x1b87_3593);
    hash = (Math.imul((hash << 13) | (hash >>> 19), 5) + 0xe654_6b64) | 0;
  }
  hash = Math.imul(hash ^ (hash >>> 16), 0x85eb_ca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2_ae35);
  return hash ^ (hash >>> 16);
}
