/**
 * A queue with a fair share for everybody: one queue for each owner, from which one item is taken in turn (Nagle, On Packet
 * Switches With Infinite Storage, RFC 970). An owner that asks for ten times as much only makes itself wait longer.
 *
 * Laws (test/property/overload.test.ts): items of one owner come out in their order; if two owners have waiting items, neither
 * gets two turns in a row; nothing is lost or doubled.
 */

interface Owner<Item> {
  items: (Item | undefined)[];
  /** The index of the next item. Shifting the array would cost its whole length. */
  next: number;
}

export class FairQueue<Item> {
  #owners = new Map<object, Owner<Item>>();
  /** Owners with items, in the order of their turns. */
  #turns: Owner<Item>[] = [];
  #nextTurn = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Places held for items, waiting ones and others: for the test that it stays bounded. */
  get slots(): number {
    let slots = this.#turns.length;
    for (const owner of this.#owners.values()) slots += owner.items.length;
    return slots;
  }

  push(by: object, item: Item): void {
    this.#size++;
    let owner = this.#owners.get(by);
    if (owner === undefined) {
      owner = { items: [], next: 0 };
      this.#owners.set(by, owner);
    }
    if (owner.next === owner.items.length) this.#turns.push(owner);
    owner.items.push(item);
  }

  /** The next item. `undefined`: the queue is empty. */
  take(): Item | undefined {
    const owner = this.#turns[this.#nextTurn];
    if (owner === undefined) return undefined;
    this.#nextTurn++;
    this.#size--;
    const item = owner.items[owner.next] as Item;
    // Items that have had their turn must not be kept alive, even if the owner's queue is never empty.
    owner.items[owner.next++] = undefined;
    if (owner.next >= compactAfter && 2 * owner.next > owner.items.length) {
      owner.items.splice(0, owner.next);
      owner.next = 0;
    }
    if (owner.next < owner.items.length) this.#turns.push(owner);
    else {
      owner.items = [];
      owner.next = 0;
    }
    // Owners are connections, which come and go. All of them are forgotten when the queue is empty.
    if (this.#size === 0) this.#clear();
    else if (this.#nextTurn >= compactAfter) this.#compact();
    return item;
  }

  #clear(): void {
    // Not cleared, because V8 would keep the room for everything that was ever in it (core/renewed-map.ts).
    this.#owners = new Map();
    this.#turns = [];
    this.#nextTurn = 0;
  }

  #compact(): void {
    this.#turns = this.#turns.slice(this.#nextTurn);
    this.#nextTurn = 0;
    for (const [by, owner] of this.#owners) if (owner.items.length === 0) this.#owners.delete(by);
  }
}

/** Finished turns and items are removed in groups of this many. */
const compactAfter = 1_024;
