/**
 * A fair queue: each owner has its own queue, and the owners are served round-robin (Nagle, "On Packet Switches With Infinite
 * Storage", RFC 970). An owner that sends far more than the others delays only its own items.
 *
 * Invariants (test/property/overload.test.ts): an owner's items keep their order, no owner is served twice in a row while another
 * is waiting, and no item is lost or duplicated.
 */

interface Owner<Item> {
  items: (Item | undefined)[];
  /** The index of the next item. This avoids `shift`, which takes linear time. */
  next: number;
}

export class FairQueue<Item> {
  #owners = new Map<object, Owner<Item>>();
  /** The owners that have items, in round-robin order. */
  #turns: Owner<Item>[] = [];
  #nextTurn = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The number of array slots in use, including those of items already served. Tests check that it stays bounded. */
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

  take(): Item | undefined {
    const owner = this.#turns[this.#nextTurn];
    if (owner === undefined) return undefined;
    this.#nextTurn++;
    this.#size--;
    const item = owner.items[owner.next] as Item;
    // Release served items, even if the owner's queue never empties.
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
    // Each owner is a short-lived connection, so discard the per-owner state whenever the queue is empty.
    if (this.#size === 0) this.#clear();
    else if (this.#nextTurn >= compactAfter) this.#compact();
    return item;
  }

  #clear(): void {
    // Create a new map, because V8 keeps a map's capacity after `clear` (core/renewed-map.ts).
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

/** The round-robin list is compacted after this many of its entries have been served. */
const compactAfter = 1_024;
