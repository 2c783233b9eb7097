/** Detects duplicate keys, which usually mean that the user chose the wrong key column. */

const slotsMin = 2 ** 16;
/** The maximum number of keys to remember, which take 512 MiB. Later keys are still checked against the remembered ones. */
export const SEEN_KEYS_MAX = 50_000_000;

/** A hash table of 64-bit fingerprints with linear probing. It is used only for reporting, so collisions are harmless. */
export class SeenKeys {
  #table = new Int32Array(2 * slotsMin);
  #size = 0;

  get isFull(): boolean {
    return this.#size >= SEEN_KEYS_MAX;
  }

  /** Remembers a key, and returns whether it was seen before. */
  repeats(name: string): boolean {
    let first = 0x811c9dc5;
    let second = name.length;
    for (let at = 0; at < name.length; at++) {
      const code = name.charCodeAt(at);
      first = Math.imul(first ^ code, 0x9e3779b1);
      first ^= first >>> 15;
      second = Math.imul(second ^ code, 0x85ebca6b);
      second ^= second >>> 13;
    }
    // Zero marks an empty slot.
    second ||= 1;
    const at = this.#placeOf(first, second);
    if (this.#table[at + 1] !== 0) return true;
    if (this.isFull) return false;
    this.#store(at, first, second);
    if (++this.#size > (0.75 * this.#table.length) / 2) this.#grow();
    return false;
  }

  /** Returns the index of the fingerprint, or of the empty slot where it belongs. */
  #placeOf(first: number, second: number): number {
    const table = this.#table;
    const mask = table.length - 1;
    let at = (first << 1) & mask;
    while (table[at + 1] !== 0 && (table[at] !== first || table[at + 1] !== second)) at = (at + 2) & mask;
    return at;
  }

  #store(at: number, first: number, second: number): void {
    this.#table[at] = first;
    this.#table[at + 1] = second;
  }

  #grow(): void {
    const old = this.#table;
    this.#table = new Int32Array(2 * old.length);
    for (let at = 0; at < old.length; at += 2) {
      const [first, second] = [old[at] as number, old[at + 1] as number];
      if (second !== 0) this.#store(this.#placeOf(first, second), first, second);
    }
  }
}
