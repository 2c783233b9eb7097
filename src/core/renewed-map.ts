/**
 * A Map and a Set for short-lived entries in a long-lived object, such as in-flight calls or open streams.
 *
 * V8 allocates a new table for a Map when deleted entries fill the old one. The old table keeps a pointer to the new one, so that
 * active iterators can continue. Once a table is in the old generation, minor collections treat it as live, along with the whole
 * chain of later tables. Every past entry then survives until a full collection (nepotism: Jones, Hosking and Moss, "The Garbage
 * Collection Handbook", chapter 9). These classes copy their entries to a new Map before the chain gets long.
 */

/**
 * The minimum number of additions between copies. To amortize the cost, a larger map waits for as many additions as it has entries.
 */
const additionsMin = 128;

/** Maps with more entries than this aren't copied, because the copy would block the event loop for too long. */
const movedMax = 10_000;

/** Behaves like a Map, including its order and its behavior during iteration. */
export class RenewedMap<Key, Value> {
  #entries = new Map<Key, Value>();
  #additions = 0;
  /**
   * The number of active iterators. The Map isn't replaced during an iteration, because the iterator would
   * miss later changes.
   */
  #walks = 0;

  get size(): number {
    return this.#entries.size;
  }

  has(key: Key): boolean {
    return this.#entries.has(key);
  }

  get(key: Key): Value | undefined {
    return this.#entries.get(key);
  }

  set(key: Key, value: Value): void {
    if (++this.#additions > additionsMin && this.#additions > this.#entries.size) this.#renew();
    this.#entries.set(key, value);
  }

  #renew(): void {
    if (this.#walks > 0 || this.#entries.size > movedMax) return;
    this.#entries = new Map(this.#entries);
    this.#additions = 0;
  }

  delete(key: Key): boolean {
    return this.#entries.delete(key);
  }

  clear(): void {
    // Clear the Map in place if there are active iterators, so that they stop.
    if (this.#walks > 0) this.#entries.clear();
    else this.#entries = new Map();
    this.#additions = 0;
  }

  *keys(): IterableIterator<Key> {
    this.#walks++;
    try {
      yield* this.#entries.keys();
    } finally {
      this.#walks--;
    }
  }

  *values(): IterableIterator<Value> {
    this.#walks++;
    try {
      yield* this.#entries.values();
    } finally {
      this.#walks--;
    }
  }

  *[Symbol.iterator](): IterableIterator<[Key, Value]> {
    this.#walks++;
    try {
      yield* this.#entries;
    } finally {
      this.#walks--;
    }
  }
}

/** Behaves like a Set, including its order and its behavior during iteration. */
export class RenewedSet<Item> {
  readonly #items = new RenewedMap<Item, Item>();

  get size(): number {
    return this.#items.size;
  }

  has(item: Item): boolean {
    return this.#items.has(item);
  }

  add(item: Item): void {
    this.#items.set(item, item);
  }

  delete(item: Item): boolean {
    return this.#items.delete(item);
  }

  [Symbol.iterator](): IterableIterator<Item> {
    return this.#items.values();
  }
}
