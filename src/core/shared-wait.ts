import { RenewedSet } from './renewed-map.ts';

interface WaitingGroup<Item> {
  readonly promise: Promise<unknown>;
  readonly items: Item[];
}

/**
 * Uses a single callback to notify all items that wait for the same promise. The records of a batch are stored together, and
 * allocating a promise and closures for each record would cost more than the rest of the work on that record.
 */
export class SharedWait<Item> {
  readonly #ended: (item: Item, error: unknown) => void;
  readonly #groups = new RenewedSet<WaitingGroup<Item>>();
  #last: WaitingGroup<Item> | undefined;

  /** `ended` is called for each item in order, with the error if the promise was rejected. It must not throw. */
  constructor(ended: (item: Item, error: unknown) => void) {
    this.#ended = ended;
  }

  /** Calls `ended` for the item after the promise settles. */
  add(promise: Promise<unknown>, item: Item): void {
    if (this.#last?.promise === promise) {
      this.#last.items.push(item);
      return;
    }
    const last = { promise, items: [item] };
    this.#last = last;
    this.#groups.add(last);
    const settled = (error?: unknown): void => {
      if (this.#last === last) this.#last = undefined;
      this.#groups.delete(last);
      for (const each of last.items) this.#ended(each, error);
    };
    promise.then(() => settled(), settled);
  }

  *[Symbol.iterator](): IterableIterator<Item> {
    for (const { items } of this.#groups) yield* items;
  }
}
