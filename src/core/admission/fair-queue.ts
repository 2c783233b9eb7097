/**
 * A fair queue: each sender has its own queue, and the senders are served round-robin (Nagle, "On Packet Switches With Infinite
 * Storage", RFC 970). A sender that sends far more than the others delays only its own items.
 *
 * Invariants (test/property/overload.test.ts): a sender's items keep their order, no sender is served twice in a row while another
 * is waiting, and no item is lost or duplicated.
 */

interface Sender<Item> {
  items: (Item | undefined)[];
  /** The index of the next item. This avoids `shift`, which takes linear time. */
  next: number;
}

export class FairQueue<Item> {
  #senders = new Map<object, Sender<Item>>();
  /** The senders that have items, in round-robin order. */
  #turns: Sender<Item>[] = [];
  #nextTurn = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The number of array slots in use, including those of items already served. Tests check that it stays bounded. */
  get slots(): number {
    let slots = this.#turns.length;
    for (const sender of this.#senders.values()) slots += sender.items.length;
    return slots;
  }

  push(by: object, item: Item): void {
    this.#size++;
    let sender = this.#senders.get(by);
    if (sender === undefined) {
      sender = { items: [], next: 0 };
      this.#senders.set(by, sender);
    }
    if (sender.next === sender.items.length) this.#turns.push(sender);
    sender.items.push(item);
  }

  take(): Item | undefined {
    const sender = this.#turns[this.#nextTurn];
    if (sender === undefined) return undefined;
    this.#nextTurn++;
    this.#size--;
    const item = sender.items[sender.next] as Item;
    // Release served items, even if the sender's queue never empties.
    sender.items[sender.next++] = undefined;
    if (sender.next >= compactAfter && 2 * sender.next > sender.items.length) {
      sender.items.splice(0, sender.next);
      sender.next = 0;
    }
    if (sender.next < sender.items.length) this.#turns.push(sender);
    else {
      sender.items = [];
      sender.next = 0;
    }
    // Each sender is a short-lived connection, so discard the per-sender state whenever the queue is empty.
    if (this.#size === 0) this.#clear();
    else if (this.#nextTurn >= compactAfter) this.#compact();
    return item;
  }

  #clear(): void {
    // Create a new map, because V8 keeps a map's capacity after `clear` (core/renewed-map.ts).
    this.#senders = new Map();
    this.#turns = [];
    this.#nextTurn = 0;
  }

  #compact(): void {
    this.#turns = this.#turns.slice(this.#nextTurn);
    this.#nextTurn = 0;
    for (const [by, sender] of this.#senders) if (sender.items.length === 0) this.#senders.delete(by);
  }
}

/** The round-robin list is compacted after this many of its entries have been served. */
const compactAfter = 1_024;
