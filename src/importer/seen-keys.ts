/** Detects duplicate keys using a fixed amount of memory. Duplicates usually mean that the user chose the wrong key column. */

const slots = 2 ** 21;
/** The maximum number of keys to remember. Later keys are still checked against the remembered ones. */
export const SEEN_KEYS_MAX = 1_500_000;

/**
 * A hash table of 64-bit fingerprints with linear probing. It takes 16 MiB. It is used only for reporting, so collisions are
 * harmless.
 */
export class SeenKeys {
  readonly #table = new Int32Array(2 * slots);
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
    const table = this.#table;
    for (let slot = first & (slots - 1); ; slot = (slot + 1) & (slots - 1)) {
      if (table[2 * slot] === first && table[2 * slot + 1] === second) return true;
      if (table[2 * slot + 1] !== 0) continue;
      if (this.isFull) return false;
      table[2 * slot] = first;
      table[2 * slot + 1] = second;
      this.#size++;
      return false;
    }
  }
}
